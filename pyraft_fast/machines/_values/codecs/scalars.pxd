cimport cython

from pyraft_fast.machines._values.codecs.base cimport Codec, shaped_like
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UTC, datetime, Decimal


cdef class Scalar(Codec):
    cdef readonly object hint, infos
    cdef readonly bint hides_bools
    cdef dict _members
    cdef frozenset _classes
    cdef object _first, _decode, _decode_strictly

    @cython.locals(is_own=bint)
    cpdef lower(self, value, Purpose purpose)


@cython.final
cdef class Anything(Scalar):
    cdef lower_part(self, value, Purpose purpose)
    cpdef lower_parts(self, value, Purpose purpose)
