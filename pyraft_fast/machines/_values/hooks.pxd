cimport cython

cdef frozenset IMMUTABLE


@cython.final
cdef class Contents:
    cdef list _containers, _records, _opaque
    cdef set _seen

    @cython.locals(pending=list, is_known=bint, fields=dict)
    cdef bint _save(self, value) except -1
    cpdef restore(self, dict fields)


cdef bint _has_items(container, saved) except -1
