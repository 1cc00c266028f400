cimport cython

from pyraft_fast._native._msgpack cimport Reader, Writer
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class Codec:
    cdef public object bare
    cdef public bint is_mutable, is_unknown_to_msgspec

    cpdef lower(self, value, Purpose purpose)
    cpdef lift(self, data, Purpose purpose)
    cdef write(self, value, Writer out, Purpose purpose)
    cdef read(self, Reader source, Purpose purpose)
    cpdef bint fits(self, value) except -1


@cython.final
cdef class Checked(Codec):
    cdef readonly Codec inner
    cdef readonly object check, legacy_check

    cdef _check_limits(self, value, Purpose purpose)


cpdef shaped_like(value, list items)
