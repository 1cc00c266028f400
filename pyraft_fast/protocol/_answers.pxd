cimport cython


@cython.final
cdef class PackedAnswer:
    cdef readonly bytes data


@cython.final
cdef class RawReply:
    cdef readonly object data
    cdef readonly bint is_for_python
    cdef public object details, error, typed_value
