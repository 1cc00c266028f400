cimport cython

cdef frozenset IMMUTABLE
cdef object UNSET


@cython.final
cdef class FieldBackup:
    cdef list _containers, _records, _opaque
    cdef set _seen

    @cython.locals(pending=list, is_known=bint, fields=dict, names=tuple)
    cdef bint _save(self, value) except -1
    @cython.locals(saved=dict)
    cpdef restore(self, dict fields)


cdef bint _may_refer_to_fields(attributes, dict fields) except -1
cdef bint _is_equal_copy(assigned, loaded) except -1
cdef bint _has_items(container, saved) except -1
