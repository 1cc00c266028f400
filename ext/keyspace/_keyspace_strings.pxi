# Byte-level access to stored strings.
# Included by _keyspace.pyx. Uses its parts dict, packed.
#
# Commands address a string by byte, but a str is indexed by character, and neither str nor bytes
# can be changed. A packed string is a msgpack header followed by the raw bytes, so STRLEN, GETRANGE
# and APPEND can work on it directly, in time that does not depend on its length.
#
# A keyspace whose `warm_max` is negative packs nothing, and its strings are not changed in place.

from cpython.buffer cimport PyBuffer_FillInfo

cdef extern from "Python.h":
    void* PyObject_Realloc(void* block, size_t size)
    void drop_ref "Py_DECREF"(PyObject* value)

cdef enum:
    STRING_BYTES_MAX = 1 << 30


cdef inline int header_size(PyObject* value) noexcept:
    """The size of a packed string's msgpack header, or 0 if the value is anything else."""
    if not is_packed(value):
        return 0
    cdef unsigned char lead = (<packed_value*> value).data[0]
    if lead == STR_32 or lead == BIN_32:
        return 5
    if lead == STR_16 or lead == BIN_16:
        return 3
    # A FIXSTR has its length in the low five bits of its only header byte, so True serves as 1.
    return 2 if lead == STR_8 else lead & 0xE0 == FIXSTR


cdef object type_of(PyObject* value):
    """The type that a stored value has once it is unpacked."""
    if not is_packed(value):
        return <object> kind_of(value)
    cdef packed_value* held = <packed_value*> value
    if header_size(value):
        return bytes if held.data[0] == BIN_16 or held.data[0] == BIN_32 else str
    return dict if held.code == _codes[dict] else _kinds.get(held.code, list)


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class StringView:
    """The bytes of a string in any of its forms. Only a non-ASCII str is copied."""

    cdef object owner
    cdef const char* data
    cdef readonly Py_ssize_t size

    def __init__(self, value, /):
        if self.owner is not None:  # a buffer may point to its bytes
            raise TypeError("a view is made only once")
        self.show(value)

    def __getbuffer__(self, Py_buffer* view, int flags):
        PyBuffer_FillInfo(view, self, <void*> self.data, self.size, True, flags)

    cdef int show(self, object value) except -1:
        cdef int header = header_size(<PyObject*> value)
        if header:
            self.data = <const char*> (<packed_value*> value).data + header
            self.size = (<packed_value*> value).size - header
        elif type(value) is RawText:
            self.data, self.size = (<RawText> value).data, (<RawText> value).size
        elif type(value) is str and PyUnicode_IS_ASCII(value):
            self.data, self.size = <const char*> PyUnicode_DATA(value), PyUnicode_GET_LENGTH(value)
        else:
            if type(value) is not bytes:
                value = escaped_encode(scalar_text(value) if is_tagged_scalar(value) else value)
            self.data, self.size = PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value)
        self.owner = value
        return 0

    def part(self, start, stop, /):
        """The bytes from `start` up to `stop`, clamped to the string."""
        cdef Py_ssize_t first = min(max(start, 0), self.size)
        cdef Py_ssize_t end = min(max(stop, first), self.size)
        return self.data[first:end]


cdef StringView view_of(PackedDict data, object key):
    """The bytes of the value at `key`, or None unless it is a str or bytes, packed or not."""
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL:
        return None
    value = <object> found
    if type(value) is str:
        if (
            PyUnicode_GET_LENGTH(value) >= sizes.patched_string_bytes_min
            and not PyUnicode_IS_ASCII(value)
            and data.warm_max >= 0 and type(key) is str and round_trips(value)
        ):
            value = _pack(_codes[str], value)  # encode it once, instead of for every command
            data.insert(key, value)
    elif type(value) is not bytes and not header_size(found):
        return None
    cdef StringView view = StringView.__new__(StringView)
    view.show(value)
    return view


cdef bint pack_unshared(PackedDict data, object key) except -1:
    """Prepare a string for a change in place: pack it, so that only the keyspace refers to it.

    Returns False, and changes nothing, if the value is not a long string that can be packed.
    """
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL or data.warm_max < 0 or type(key) is not str:
        return False
    if header_size(found) and refs_of(found) == 1:
        return (<packed_value*> found).size >= sizes.patched_string_bytes_min

    value = unpack(<object> found) if header_size(found) else <object> found
    is_string = type(value) is str or type(value) is bytes
    if not is_string or len(value) < sizes.patched_string_bytes_min:
        return False
    if type(value) is str and not round_trips(value):
        return False
    data.put(key, _pack(_codes[str], value))
    return True


cdef packed_value* enlarged(PackedDict data, object key, size_t size) except NULL:
    """Make room for `size` bytes in the unshared packed value at `key`, which may move.

    The size is rounded up by at most an eighth, so most appends find the room already there.
    """
    cdef PyObject* old = PyDict_GetItemWithError(data, key)
    cdef size_t step = 1
    # Find the largest power of two up to size / 8. Setting all bits below it rounds the size up.
    while step * 16 <= size:
        step *= 2

    add_ref(old)
    data.insert(key, None)  # the dict must not point at a block that moves
    moved = <PyObject*> PyObject_Realloc(old, sizeof(packed_value) + (size | (step - 1)))
    kept = old if moved is NULL else moved
    data.insert(key, <object> kept)
    drop_ref(kept)
    if moved is NULL:
        raise MemoryError
    return <packed_value*> moved


cdef int patch_packed(
    PackedDict data, object key, Py_ssize_t offset, bytes patch, bint as_text
) except -1:
    """Overwrite part of the unshared packed string at `key`, padding it with zeros if needed.

    The result unpacks as a str if `as_text`, and otherwise as bytes.
    """
    cdef packed_value* held = <packed_value*> PyDict_GetItemWithError(data, key)
    cdef int at, old_header = header_size(<PyObject*> held)
    cdef Py_ssize_t old_size = held.size - old_header
    cdef Py_ssize_t size = max(old_size, offset + PyBytes_GET_SIZE(patch))
    cdef int header = 3 if size <= 0xFFFF else 5

    if size > old_size:
        held = enlarged(data, key, header + size)
        if header != old_header:
            memmove(held.data + header, held.data + old_header, old_size)
        memset(held.data + header + old_size, 0, size - old_size)
        held.size = header + size
    memcpy(held.data + header + offset, PyBytes_AS_STRING(patch), PyBytes_GET_SIZE(patch))

    # Rewrite the msgpack header: the type, and then the length in big-endian order.
    if as_text:
        held.data[0] = STR_16 if header == 3 else STR_32
    else:
        held.data[0] = BIN_16 if header == 3 else BIN_32
    for at in range(1, header):
        held.data[at] = size >> 8 * (header - 1 - at) & 0xFF
    return 0
