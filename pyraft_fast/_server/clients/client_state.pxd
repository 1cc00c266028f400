cimport cython

from pyraft_fast._native._resp cimport Parser


@cython.final
cdef class InputBuffer:
    cdef readonly Parser parser
    cdef object _translate
    cdef list _next

    cpdef list peek(self)
    cpdef advance(self)
    cpdef bint has_commands(self) except -1


cdef class ClientInfo:
    cdef public object peer, name, lib_name, lib_ver, seen, born, read_at
    cdef public bint is_evictable
    cdef public long long sent_bytes, read_bytes
