from pyraft_fast._native._msgpack cimport Reader, Writer, is_decimal
from pyraft_fast.machines._values.codecs.base cimport Codec, shaped_like
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UTC, datetime, Decimal


cdef bint _is_among(cls, tuple classes) except -1
cdef bint _has_usual_zone(value) except -1
cdef bint _is_plain(value, int depth) except -1


cdef class Scalar(Codec):
    cdef readonly object hint, infos
    cdef readonly bint hides_bools
    cdef dict _members
    cdef tuple _classes, _unchanged_classes
    cdef set _readable_zones
    cdef bint _has_datetime, _has_decimal
    cdef object _likeliest_class, _verbatim_class, _decode, _decode_strictly
    cdef bint _may_be_untyped, _stores_integers

    cdef _lower_undeclared(self, value, Purpose purpose)
    cdef _spelled(self, value, Purpose purpose)
    cdef _spelled_datetime(self, value, Purpose purpose)
    cdef _check_readable(self, value, data, Purpose purpose)
    cdef _check_sent(self, value, data, Purpose purpose)
    cdef _check_zone(self, value, data, Purpose purpose)
    cdef _lift_text(self, str text, Purpose purpose)


cdef class Anything(Scalar):
    cdef bint _is_exact, _keeps_tuples

    cpdef bint fits(self, value) except -1
    cdef lower_by_class(self, value, Purpose purpose)
    cpdef lower_container(self, value, Purpose purpose)
