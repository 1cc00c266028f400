# Keeps raw texts out of a program's sight.
# Included by _keyspace.pyx. Uses its parts dict, packed, stored_list, strings, values.
#
# Built-in commands can work with a raw text (_raw_text.pyx), but a program expects a str.
#
# In the data, raw texts are only the values of a hash or the elements of a list, never anything
# deeper. A key's own string is packed instead, and a stream stores all of its words as bytes.
#
# Before a program gets a container, `expose` decodes its raw texts in place. While the program
# holds it, built-in commands add no new ones (`takes_raw`). A large container also stays like that
# afterwards, so that the next fetch need not search it again.

cdef extern from "Python.h":
    const int Py_sq_ass_item

ctypedef int (*SetItem)(object items, Py_ssize_t at, object item) except -1

cdef enum:
    EXPOSED_KEYS_MAX = 65536

cdef Py_ssize_t* _raw_count = raw_counter()  # points at the number of raw texts that exist
# Another thread may expose a list while the log is applied. Unlike a method call, the slot cannot
# start a garbage collection, during which that list could change.
cdef SetItem _deque_set = <SetItem> PyType_GetSlot(<PyTypeObject*> deque, Py_sq_ass_item)
cdef bint _has_exposed = False  # whether the program has ever fetched a container
cdef Py_ssize_t _decoded_bytes = 0  # by `counted_str`, in this process


cdef inline int expose(PackedDict data, object key, object value) except -1:
    """Decode the raw texts in a value, in place, before a program gets it."""
    global _has_exposed
    if not data.keeps_raw or is_scalar(<PyObject*> value):
        return 0
    _has_exposed = True
    if not _raw_count[0] or key in data.exposed:
        return 0

    cdef Py_ssize_t before = _decoded_bytes
    if decode_container(value) > sizes.raw_search_elements_max:
        mark_exposed(data, key, value)

    if _decoded_bytes > before:
        data.note_decoded(_decoded_bytes - before)
    return 0


cdef int mark_exposed(PackedDict data, object key, object value) except -1:
    """Remember that a container has no raw texts. That only saves time, so it may be forgotten."""
    if data.is_changed_elsewhere():
        return 0  # a command may be between `takes_raw` and its change
    if len(data.exposed) >= EXPOSED_KEYS_MAX:  # deleted keys stay in it
        data.exposed.clear()
    if PyDict_GetItemWithError(data, key) == <PyObject*> value:
        data.exposed.add(key)
    return 0


cdef str counted_str(RawText text):
    global _decoded_bytes
    _decoded_bytes += text.size
    return str(text)


cdef Py_ssize_t decode_container(object value) except -1:
    """Decode the raw texts in a stored value. Returns the number of places that it has searched."""
    cdef int form = form_of(value)
    cdef Py_ssize_t count = 0
    if PyDict_Check(value):
        return decode_fields(value)
    if is_list(Py_TYPE(value)) or form == FORM_DEQUE or form == FORM_BLOCKS:
        count = decode_elements(value)
    if form == FORM_BLOCKS:
        count += decode_elements(value.middle.front)
        for block in list(value.middle.blocks):
            count += decode_elements(block) if type(block) is list else 1
    return count


cdef Py_ssize_t decode_fields(object fields) except -1:
    cdef PyObject* field
    cdef PyObject* value
    cdef Py_ssize_t at = 0
    while PyDict_Next(fields, &at, &field, &value):
        if is_raw(value):
            PyDict_SetItem(fields, <object> field, counted_str(<RawText> value))
    return PyDict_Size(fields)


cdef Py_ssize_t decode_elements(object items) except -1:
    cdef Py_ssize_t at = 0
    cdef bint is_array = PyList_Check(items)
    for item in items if is_array else _deque_iter(items):
        if type(item) is RawText and is_array:
            set_element(items, at, counted_str(item))
        elif type(item) is RawText:
            _deque_set(items, at, counted_str(item))
        at += 1
    return at


cdef bint takes_raw(PackedDict data, object key) except -1:
    """Whether a raw text may go into the container at `key`. The caller must not hold that yet."""
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL or is_packed(found) or not _has_exposed:
        return data.keeps_raw
    # Any reference besides the keyspace's may be the program's.
    return data.keeps_raw and refs_of(found) == 1 and key not in data.exposed


cdef int adapt_words(PackedDict data, object key, object words) except -1:
    """Decode a command's raw words in place, unless the container at `key` may take them."""
    if PyList_Check(words) and not takes_raw(data, key):
        decode_elements(words)
    return 0


cdef object packed_raw(RawText text):
    """Copy a raw text's bytes into a packed string, behind a msgpack header."""
    # The header is a type byte, and the length in two or four bytes, big-endian.
    cdef int at, header = 3 if text.size <= 0xFFFF else 5
    if text.size <= 0xFF:
        return _pack(_codes[str], text)
    packed = packed_blank(_packed_kind, _codes[str], header + text.size)
    cdef unsigned char* data = (<packed_value*> packed).data
    data[0] = STR_16 if header == 3 else STR_32
    for at in range(1, header):
        data[at] = text.size >> 8 * (header - 1 - at) & 0xFF
    memcpy(data + header, text.data, text.size)
    return packed


def raw_string(stored, /):
    """Long bytes or a long packed string as a raw text that shares them, and otherwise None."""
    if type(stored) is bytes and PyBytes_GET_SIZE(stored) >= RAW_BYTES_MIN:
        return raw_text_in(stored, PyBytes_AS_STRING(stored), PyBytes_GET_SIZE(stored))
    cdef int header = header_size(<PyObject*> stored)
    cdef packed_value* held = <packed_value*> stored
    if not header or held.data[0] not in (STR_16, STR_32, BIN_16, BIN_32):
        return None
    return raw_text_in(stored, <const char*> held.data + header, held.size - header)
