cdef class Sessions:
    cdef dict _known
    cdef frozenset _removed

    cpdef judge(self, origin, start, batch)
