cdef class DerivedView:
    cdef public object table, _steps
    cdef public bint _is_started
    cdef set _missed

    cpdef _refresh(self, names)
    cpdef note_old(self, str name, stored)
    cpdef update(self, names)
