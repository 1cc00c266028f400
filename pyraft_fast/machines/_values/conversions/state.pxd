from pyraft_fast._native._keyspace cimport storable
from pyraft_fast.machines._values.conversions.base cimport BaseConversions
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class StateConversions(BaseConversions):
    cpdef keep(self, value, before=*, bint has_limits=*)
    cpdef encoded(self, value, before, Purpose strictly, Purpose leniently)
    cdef _checked_simple(self, value, Purpose purpose)
    cdef _encode_if_changed(self, value, before, Purpose strictly, Purpose leniently)
    cdef _within_bounds(self, bytes stored)
    cpdef fetch(self, stored, Purpose purpose=*)
    cpdef keep_legacy(self, value, before=*, bint has_limits=*)
    cdef bint _only_lacks_offsets(self, bytes before, value) except -1
