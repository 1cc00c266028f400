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


cdef int open_packed(In* source, value, int raw_depth) except -1:
    if kind_of(<PyObject*> value) != &packed_type:
        raise TypeError(f"{name_of(value)} is no packed value")
    source.data = (<packed_value*> value).data
    source.size = (<packed_value*> value).size
    source.at = source.owed = 0
    source.raw_depth = raw_depth
    source.is_stored = False
    return 0


def unpacked(value, int raw_depth=NO_DEPTH, /):
    """Type code and plain value of what `packed` made."""
    cdef In source
    open_packed(&source, value, raw_depth)
    return (<packed_value*> value).code, take(&source, 0)


def unpacked_part(value, Py_ssize_t start, Py_ssize_t stop, /):
    """The elements of a packed list from `start` up to `stop`, which may lie beyond its end."""
    cdef In source
    cdef Py_ssize_t count, _
    open_packed(&source, value, NO_DEPTH)
    cdef int lead = <int> take_length(&source, 1, 0)
    if 0x90 <= lead <= 0x9F:
        count = lead & 0x0F
    elif lead == 0xDC or lead == 0xDD:
        count = take_length(&source, 2 * (lead - 0xDB), 0)
    else:
        raise TypeError("the packed value is no list")

    for _ in range(min(start, count)):
        skip_element(&source)
    return [take(&source, 1) for _ in range(max(start, 0), min(stop, count))]


cdef int skip_element(In* source) except -1:
    """Pass over a value. A short text, the usual element, is not decoded for that."""
    cdef Py_ssize_t left = source.size - source.at
    cdef const unsigned char* at = source.data + source.at
    if left > 0 and 0xA0 <= at[0] <= 0xBF and at[0] & 0x1F < left:
        source.at += 1 + (at[0] & 0x1F)
    elif left > 1 and at[0] == 0xD9 and at[1] < left - 1:
        source.at += 2 + at[1]
    else:
        take(source, 1)
    return 0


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
