cimport cython

from pyraft_fast._native._keyspace cimport storable
from pyraft_fast._native._msgpack cimport new_reader, new_writer
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object decode, encode, PackedArgument, Unshared


cdef class ValueType:
    cdef public object kind, codec, traits, readback
    cdef public Codec root
    cdef public ValueType declared, former
    cdef public str title
    cdef public tuple classes, declaration
    cdef public Py_ssize_t unchecked
    cdef public bint is_simple, is_fixed, has_limits, has_generated, has_enums, escapes_null
    cdef public bint has_fallbacks, has_records, has_iterables, has_open_models
    cdef bint _has_zones, _has_two_forms

    cdef bint _is_sampled(self) except -1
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
    cdef _refuse_nan(self, name)
    cpdef key(self, str name)
    cpdef keep(self, value, before=*, bint has_limits=*)
    cpdef keep_legacy(self, value, before=*, bint has_limits=*)
    cdef _simple(self, value, Purpose purpose)
    cdef bint _only_lacks_offsets(self, bytes before, value) except -1
    cdef _bounded(self, bytes stored)
    cpdef encoded(self, value, before, Purpose strictly, Purpose leniently)
    cdef _with_parts(self, value, before, Purpose strictly, Purpose leniently)
    cpdef fetch(self, stored, Purpose purpose=*)
    cdef bytes _to_bytes(self, value, Purpose purpose)
    cdef _from_bytes(self, bytes encoded, Purpose purpose)
