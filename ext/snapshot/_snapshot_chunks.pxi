# Cuts the bytes of values into items and chunks. Included by _snapshot.pyx.
#
# ext/raft/_entry_items.pxi describes the format.

cdef enum:
    CHUNK_HEAD_BYTES = 5  # the array header, always in its longest form and filled in last
    AROUND_BYTES = 64  # an item's overhead
    SHARE_MIN = 16  # a part must have at least 1/16 of an item's size for the value
    BUFFER_BYTES_MAX = 0x7FFFFFFF  # msgpack lengths have 32 bits
    SLICE_LENGTH = 1 << 16  # longer strings are encoded piece by piece

cdef struct Writer:
    PyObject* emit
    Py_ssize_t chunk_bytes_max
    Py_ssize_t item_bytes_max
    Out chunk
    Py_ssize_t item_count  # in `chunk`
    # The current item
    Out head  # its key and type code
    Out deadline
    Out value  # what is not in a part yet
    Py_ssize_t part_bytes
    Py_ssize_t part_count
    PyObject* stored  # the object that it is made from, or NULL
    PyObject* held  # an owned reference to the last such object during which `emit` ran


cdef void open_writer(
    Writer* writer, PyObject* emit, Py_ssize_t chunk_bytes_max, Py_ssize_t item_bytes_max
) noexcept:
    writer.emit = emit
    writer.chunk_bytes_max = chunk_bytes_max
    writer.item_bytes_max = item_bytes_max
    writer.chunk.limit = writer.value.limit = BUFFER_BYTES_MAX
    writer.head.limit = writer.deadline.limit = RECORD_BYTES_MAX


cdef void close_writer(Writer* writer) noexcept:
    drop(&writer.chunk)
    drop(&writer.head)
    drop(&writer.deadline)
    drop(&writer.value)
    Py_XDECREF(writer.held)


cdef inline int put_raw(Out* out, const unsigned char* data, Py_ssize_t size) except -1:
    reserve(out, size)
    memcpy(out.data + out.used, data, <size_t> size)
    out.used += size
    return 0


cdef int put_key(Out* out, PyObject* key, int depth) except -1:
    cdef Py_ssize_t at
    if kind_of(key) != &PyTuple_Type or depth >= NESTING_MAX:
        return pack(out, <object> key, depth)
    put_length(out, size_of(key), 0x90, 0xDC)
    for at in range(size_of(key)):
        out.place[depth + 1] = at
        put_key(out, item_at(key, at), depth + 1)
    return 0


cdef int begin_item(
    Writer* writer, PyObject* key, PyObject* stored, int code, PyObject* deadline
) except -1:
    writer.head.used = writer.deadline.used = writer.value.used = 0
    writer.part_count = 0
    writer.stored = stored
    put_key(&writer.head, key, 1)
    put_signed(&writer.head, code)
    pack(&writer.deadline, <object> deadline, 0)

    cdef Py_ssize_t around = writer.head.used + writer.deadline.used + AROUND_BYTES
    cdef Py_ssize_t available = writer.item_bytes_max - around
    if available <= writer.item_bytes_max // SHARE_MIN:
        raise CommandError(
            f"it leaves no room for its value in records of {RECORD_BYTES_MAX} bytes"
        )
    # Each part repeats the key, so long keys get longer parts.
    writer.part_bytes = min(available, max(writer.chunk_bytes_max, 2 * around))
    return 0


cdef inline int spill(Writer* writer) except -1:
    """Pass on the complete parts of the value. Call it after each element."""
    cdef Py_ssize_t cut = 0
    if writer.value.used <= writer.part_bytes:
        return 0
    while writer.value.used - cut > writer.part_bytes:
        put_item(writer, writer.value.data + cut, writer.part_bytes, True)
        cut += writer.part_bytes
    writer.value.used -= cut
    memmove(writer.value.data, writer.value.data + cut, <size_t> writer.value.used)
    return 0


cdef int end_item(Writer* writer) except -1:
    spill(writer)
    put_item(writer, writer.value.data, writer.value.used, False)
    writer.stored = NULL
    return 0


cdef int put_item(Writer* writer, const unsigned char* data, Py_ssize_t size, bint more) except -1:
    """Add a whole value, or a part of one, to the chunk."""
    cdef Out* chunk = &writer.chunk
    cdef bint is_part = more or writer.part_count > 0
    cdef Py_ssize_t item_bytes = writer.head.used + size + writer.deadline.used + AROUND_BYTES
    if chunk.used + item_bytes > writer.chunk_bytes_max:
        emit_chunk(writer)
    if writer.item_count == 0:
        put_number(chunk, 0xDD, 0, CHUNK_HEAD_BYTES - 1)
    writer.item_count += 1

    put_byte(chunk, 0x96 if is_part else 0x94)
    put_raw(chunk, writer.head.data, writer.head.used)
    put_binary(chunk, data, size)
    if writer.part_count == 0:
        put_raw(chunk, writer.deadline.data, writer.deadline.used)
    else:
        put_byte(chunk, 0xC0)
    if is_part:
        put_unsigned(chunk, <u64> writer.part_count)
        put_byte(chunk, 0xC3 if more else 0xC2)
        writer.part_count += 1
    return 0


cdef int emit_chunk(Writer* writer) except -1:
    cdef Py_ssize_t count = writer.item_count
    if count == 0:
        return 0
    # Outside a fork, a read in another thread may replace a packed value while `emit` writes.
    # Holding on to it costs a fork one page per chunk.
    Py_XINCREF(writer.stored)
    Py_XDECREF(writer.held)
    writer.held = writer.stored

    put_be(writer.chunk.data + 1, <u64> count, CHUNK_HEAD_BYTES - 1)
    payload = PyBytes_FromStringAndSize(<char*> writer.chunk.data, writer.chunk.used)
    writer.chunk.used = writer.item_count = 0
    (<object> writer.emit)(count, payload)
    return 0


cdef int write_raw(Writer* writer, const unsigned char* data, Py_ssize_t size) except -1:
    cdef Py_ssize_t step
    while size > 0:
        step = min(size, <Py_ssize_t> SLICE_LENGTH)
        put_raw(&writer.value, data, step)
        spill(writer)
        data += step
        size -= step
    return 0


cdef inline int write_array_head(Writer* writer, Py_ssize_t count) except -1:
    put_length(&writer.value, count, 0x90, 0xDC)
    return spill(writer)


cdef int write_long_head(Writer* writer, int lead, Py_ssize_t size) except -1:
    if size > BUFFER_BYTES_MAX:
        raise CommandError(f"a value, or an element of one, has at most {BUFFER_BYTES_MAX} bytes")
    return put_number(&writer.value, lead, <u64> size, 4)


cdef int write_byte_text(Writer* writer, PyObject* text) except -1:
    """Write a str whose characters are its bytes."""
    if text_size(text) <= SLICE_LENGTH:
        put_text(&writer.value, text_data(text), text_size(text))
        return spill(writer)
    write_long_head(writer, 0xDB, text_size(text))
    return write_raw(writer, text_data(text), text_size(text))


cdef int write_long_text(Writer* writer, PyObject* text) except -1:
    """Write a long str that is not ASCII. It is encoded twice, because its size comes first."""
    cdef Py_ssize_t start, size = 0
    for start in range(0, text_size(text), SLICE_LENGTH):
        size += len(encoded_slice(text, start))
    write_long_head(writer, 0xDB, size)
    for start in range(0, text_size(text), SLICE_LENGTH):
        piece = encoded_slice(text, start)
        write_raw(writer, data_of(<PyObject*> piece), len(piece))
    return 0


cdef bytes encoded_slice(PyObject* text, Py_ssize_t start):
    piece = text_slice(text, start, start + SLICE_LENGTH)
    try:
        return escaped_encode(piece)
    except UnicodeEncodeError:
        raise CommandError("a str with a lone surrogate cannot be put into the log") from None


cdef int write_leaf(Writer* writer, PyObject* value) except -1:
    """Write a value that has no elements. `pack` leaves the reference counts of those alone."""
    if kind_of(value) == &PyUnicode_Type:
        if is_ascii_text(value):
            return write_byte_text(writer, value)
        if text_size(value) > SLICE_LENGTH:
            return write_long_text(writer, value)
    elif kind_of(value) == &PyBytes_Type and size_of(value) > SLICE_LENGTH:
        write_long_head(writer, 0xC6, size_of(value))
        return write_raw(writer, data_of(value), size_of(value))
    elif kind_of(value) == <PyTypeObject*> RawText and (<RawText> value).size > SLICE_LENGTH:
        write_long_head(writer, 0xDB, (<RawText> value).size)
        return write_raw(writer, <unsigned char*> (<RawText> value).data, (<RawText> value).size)
    pack(&writer.value, <object> value, 0)
    return spill(writer)
