from pyraft_fast._native._msgpack cimport new_reader, pick
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport NotingPurpose


cdef class FieldReader:
    cdef object _table
    cdef list _paths
    cdef readonly bint has_property, has_retried, is_unreadable
    cdef bint _prefers_whole
    cdef Codec _projection
    cdef tuple _encoded_names
    cdef dict _field_projections
    cdef readonly NotingPurpose notes
    cdef readonly list property_errors

    cdef bytes indexed_bytes(self, stored)
    cpdef read(self, stored)
    cdef _decode(self, stored, bint is_whole)
