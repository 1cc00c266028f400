from pyraft_fast._native._resp cimport Parser


cdef class InputBuffer:
    cdef public Parser parser
    cdef public list held
    cdef public Py_ssize_t unanswered_bytes, discard_bytes
    cdef public bint has_more, is_held, is_reading, has_ended

    cpdef bint has_commands(self) except -1
    cdef list parse(self, Py_ssize_t count_max)
    cdef put_back(self, list commands)
    cdef list pop_held(self)


cdef class ClientInfo:
    cdef public object peer, name, lib_name, lib_ver, seen, born, read_at
    cdef public bint is_evictable
    cdef public long long sent_bytes, read_bytes
