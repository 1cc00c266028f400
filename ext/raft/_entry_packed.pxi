# Stored values as single objects in snapshot encoding; see packed_value.h. Included by _entry.pyx.

cdef extern from "packed_value.h":
    ctypedef struct packed_value:
        uint32_t size
        unsigned char code
        const unsigned char* data
    PyTypeObject packed_type
    object packed_ready()
    object packed_new(int code, const unsigned char* data, Py_ssize_t size)

cdef extern from "string.h":
    void* memmem(const void* data, size_t size, const void* part, size_t part_size) nogil

Packed = packed_ready()


def packed(unsigned char code, value, /):
    """A plain value with its type code as one object. Raises CommandError as `packb`."""
    cdef Out out
    memset(&out, 0, sizeof(out))
    out.limit = RECORD_BYTES_MAX
    try:
        pack(&out, value, 0)
        return packed_new(code, out.data, out.used)
    finally:
        drop(&out)


def unpacked(value, int raw_depth=NO_DEPTH, /):
    """Type code and plain value of what `packed` made."""
    cdef In source
    cdef packed_value* held = <packed_value*> value
    if kind_of(<PyObject*> value) != &packed_type:
        raise TypeError(f"{name_of(value)} is no packed value")
    source.data = held.data
    source.size = held.size
    source.at = source.owed = 0
    source.raw_depth = raw_depth
    return held.code, take(&source, 0)


def packed_has(value, /, *forms):
    """Whether a packed value contains one of these byte strings, which come from `packb`."""
    cdef packed_value* held = <packed_value*> value
    if kind_of(<PyObject*> value) != &packed_type:
        raise TypeError(f"{name_of(value)} is no packed value")
    cdef bytes data
    for form in forms:
        data = <bytes?> form
        if memmem(held.data, held.size, <char*> data, <size_t> len(data)) != NULL:
            return True
    return False
