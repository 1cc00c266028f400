cdef class ReplicaState:
    cdef object _host
    cdef public object started, consensus
    cdef public bint is_stopping, has_failed, is_halted, is_loading, is_inside_entry

    cpdef bint is_sound(self) except -1
    cpdef bint is_whole(self) except -1
