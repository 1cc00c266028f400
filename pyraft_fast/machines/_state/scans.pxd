from pyraft_fast.machines._state.keys cimport KeyedView


cdef class ScannableView(KeyedView):
    cdef public bint is_iterated
    cdef public Py_ssize_t resizes

    cdef _find_key_order(self)
    cpdef count_stored(self)
    cpdef note_full_scan(self)
    cpdef bint has_expired(self) except -1
