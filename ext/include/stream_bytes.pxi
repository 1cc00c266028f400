# Reads the msgpack values in a block of stream entries, which has validated them. See
# ext/data/_streams_block.pxi.

cdef extern from "msgpack_bytes.h":
    bint is_text_lead(int lead)
    uint64_t get_be(const unsigned char* at, int width)

cdef enum:
    # First bytes of msgpack values. Those for wider lengths and numbers follow each.
    FIXINT_END = 0x80
    UINT_8 = 0xCC
    STR_8 = 0xD9

cdef struct Word:
    const char* data
    Py_ssize_t size


cdef inline uint64_t read_number(const unsigned char* data, Py_ssize_t* at) noexcept:
    cdef int lead = data[at[0]]
    at[0] += 1
    if lead < FIXINT_END:
        return lead
    cdef int width = 1 << (lead - UINT_8)
    at[0] += width
    return get_be(data + at[0] - width, width)


cdef inline Word read_text(const unsigned char* data, Py_ssize_t* at) noexcept:
    """Read a value for whose first byte `is_text_lead` holds."""
    cdef int lead = data[at[0]]
    cdef int width = 0 if lead < STR_8 else 1 << (lead - STR_8)
    cdef Py_ssize_t start = at[0] + 1 + width
    cdef Py_ssize_t size = get_be(data + start - width, width) if width else lead & 0x1F
    at[0] = start + size
    return Word(<const char*> data + start, size)
