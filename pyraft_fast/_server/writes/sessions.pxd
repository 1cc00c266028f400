cimport cython


@cython.final
cdef class _Session:
    cdef public unsigned long long start, last


cdef class Sessions:
    cdef dict _known
    cdef frozenset _removed

    @cython.locals(known=_Session, last=cython.ulonglong)
    cpdef judge(self, incarnation, unsigned long long start, unsigned long long batch)
    @cython.locals(known=_Session)
    cpdef last(self, incarnation, unsigned long long start)
    @cython.locals(known=_Session)
    cpdef long long distance(
        self, incarnation, unsigned long long start, unsigned long long batch
    ) except? -1
    cpdef judge_all(self, batches)
    @cython.locals(session=_Session)
    cpdef dict copy(self)
