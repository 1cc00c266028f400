cimport cython


@cython.final
cdef class _Session:
    cdef public unsigned long long start, last


cdef class Sessions:
    cdef dict _known
    cdef frozenset _removed

    @cython.locals(known=_Session, last=cython.ulonglong)
    cpdef judge(self, origin, unsigned long long start, unsigned long long batch)
