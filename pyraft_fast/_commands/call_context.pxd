cimport cython

from pyraft_fast._native._records cimport memory_image, has_memory_image

cdef bint ARE_CHANGES_VISIBLE


@cython.final
cdef class CallContext:
    cdef object _decimals
    cdef bytes _image
    cdef readonly object new

    cpdef bint is_unchanged(self) except -1
