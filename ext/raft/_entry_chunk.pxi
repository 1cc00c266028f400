# Decodes the items of a snapshot chunk; see _entry_items.pxi. Included by _entry.pyx.

cdef enum:
    RUN_BYTES = 65536  # roughly how many bytes of items are returned as one dict


cdef inline bint find_bytes(
    In* source, Py_ssize_t* at, int lead_min, Py_ssize_t* size
) noexcept:
    """Skip the header of a str or bin at `at`, whose three lead bytes start at `lead_min`.

    Returns False if the value has another type or is truncated.
    """
    cdef int width
    cdef Py_ssize_t left = source.size - at[0] - 1
    if left < 0:
        return False
    width = source.data[at[0]] - lead_min
    if not 0 <= width <= 2:
        return False
    width = 1 << width
    if left < width:
        return False
    size[0] = <Py_ssize_t> get_be(source.data + at[0] + 1, width)
    at[0] += 1 + width
    return size[0] <= left - width


cdef inline bint find_text(In* source, Py_ssize_t* at, Py_ssize_t* size) noexcept:
    """Skip the header of the str at `at`. Returns False if there is no complete str."""
    if at[0] < source.size and 0xA0 <= source.data[at[0]] <= 0xBF:
        size[0] = source.data[at[0]] & 0x1F
        at[0] += 1
        return size[0] <= source.size - at[0]
    return find_bytes(source, at, 0xD9, size)


@cython.final
cdef class ChunkItems:
    """Iterates over the items of a chunk.

    Consecutive items with a str key, a str or bytes value, the type `text_code` and no deadline are
    returned together as one dict, in which long texts are raw. That covers most strings and the
    rows of machines, and avoids temporary objects. Raises ProtocolError like `unpackb` when it
    reaches bad bytes.
    """

    cdef Py_buffer view
    cdef bint held
    cdef In source
    cdef int text_code
    cdef Py_ssize_t left

    def __cinit__(self, buffer, int text_code=-1, /):
        PyObject_GetBuffer(buffer, &self.view, PyBUF_SIMPLE)
        self.held = True
        self.source.data = <const unsigned char*> self.view.buf
        self.source.size = self.view.len
        self.source.at = self.source.owed = 0
        self.source.raw_depth = NO_DEPTH
        self.text_code = text_code if text_code <= 0x7F else -1  # must encode as one byte

    def __init__(self, buffer, text_code=-1, /):
        """`buffer` must not change during the iteration. `text_code` is at most 127."""
        cdef int lead = self.source.data[0] if self.source.size else 0xC1
        self.source.at = 1
        if 0x90 <= lead <= 0x9F:
            self.left = lead & 0x0F
        elif lead == 0xDC or lead == 0xDD:
            self.left = take_length(&self.source, 2 * (lead - 0xDB), 0)
        else:
            raise ProtocolError("a chunk is a list of items")
        open_container(&self.source, self.left, 0, 0)

    def __dealloc__(self):
        if self.held:
            PyBuffer_Release(&self.view)

    def __iter__(self):
        return self

    def __next__(self):
        cdef In* source = &self.source
        cdef dict texts = {}
        cdef Py_ssize_t start = source.at
        while self.left > 0 and source.at - start < RUN_BYTES and self.add_text(texts):
            self.left -= 1
            source.owed -= 1
        if texts:
            return texts
        if self.left > 0:
            self.left -= 1
            source.owed -= 1
            start = source.at
            item = take(source, 1)
            if not PyList_Check(item):
                raise ProtocolError(f"the value at byte {start} is no item")
            return item
        if source.at != source.size:
            raise ProtocolError(f"{source.size - source.at} bytes behind the items")
        raise StopIteration

    cdef bint add_text(self, dict texts) except -1:
        """Take the next item if it is a text or bytes of `text_code` without a deadline."""
        cdef In* source = &self.source
        cdef Py_ssize_t at = source.at + 1, key_at, key_size, packed_size, value_size
        if at >= source.size or source.data[at - 1] != 0x94:
            return False
        if not find_text(source, &at, &key_size):
            return False
        key_at = at
        at += key_size
        if at >= source.size or source.data[at] != self.text_code:
            return False
        at += 1
        if not find_bytes(source, &at, 0xC4, &packed_size):
            return False
        packed_size += at  # where it ends
        if packed_size >= source.size or source.data[packed_size] != 0xC0:
            return False
        cdef bint is_binary = 0xC4 <= source.data[at] <= 0xC6
        cdef bint is_whole
        if is_binary:
            is_whole = find_bytes(source, &at, 0xC4, &value_size)
        else:
            is_whole = find_text(source, &at, &value_size)
        if not is_whole or at + value_size != packed_size:
            return False
        key = word_text(<const char*> source.data + key_at, key_size)
        if is_binary:
            texts[key] = PyBytes_FromStringAndSize(<const char*> source.data + at, value_size)
        elif value_size < RAW_BYTES_MIN:
            texts[key] = word_text(<const char*> source.data + at, value_size)
        else:
            texts[key] = long_word(<const char*> source.data + at, value_size)
        source.at = packed_size + 1
        return True
