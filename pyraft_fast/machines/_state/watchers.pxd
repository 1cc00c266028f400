cdef class StoreWatcher:
    cdef public object table

    cpdef note_old(self, str name, stored)
    cpdef update(self, names)


cdef class DerivedIndex(StoreWatcher):
    cdef public object _steps
    cdef public bint _is_started
    cdef set _missed

    cpdef _refresh(self, names)
    cpdef update(self, names)
