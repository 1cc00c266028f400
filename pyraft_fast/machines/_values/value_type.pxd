cimport cython

from pyraft_fast._native._keyspace cimport storable
from pyraft_fast._native._msgpack cimport new_reader, new_writer
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object decode, encode, PackedArgument, Unshared


cdef class ValueType:
    cdef public object kind, codec, traits
    cdef public Codec root
    cdef public ValueType declared
    cdef public str title
    cdef public tuple classes
    cdef public bint is_simple, is_fixed, has_limits, has_generated, has_enums, escapes_null
    cdef public bint has_fallbacks, has_records
    cdef bint _has_zones

    @cython.locals(text=str)
    cpdef read(self, word, bint is_typed=*)
    cpdef parse(self, word, Purpose purpose)
    cpdef data_in(self, word)
    cpdef bint is_prepared(self, word) except -1
    cpdef plain(self, value, bint has_zones=*)
    cpdef reply(self, value, bint is_typed, bint has_booleans=*)
    cpdef pack_reply(self, value)
    cpdef encode_reply(self, value)
    cpdef str name(self, key)
    cpdef key(self, str name)
    cpdef keep(self, value, before=*, bint has_limits=*)
    cpdef keep_legacy(self, value, before=*, bint has_limits=*)
    cdef _simple(self, value, Purpose purpose)
    cdef _bounded(self, bytes stored)
    cpdef encoded(self, value, before, Purpose strictly, Purpose leniently)
    cpdef fetch(self, stored, Purpose purpose=*)
    cdef bytes _to_bytes(self, value, Purpose purpose)
    cdef _from_bytes(self, bytes encoded, Purpose purpose)
