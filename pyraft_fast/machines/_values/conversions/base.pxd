from pyraft_fast._native._msgpack cimport new_reader, new_writer
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object decode, encode


cdef class BaseConversions:
    cdef public object kind, codec, where, title, traits, unsent_default, unfilled_root
    cdef public Codec root
    cdef public tuple classes
    cdef public bint is_simple, has_limits, has_generated, has_enums, escapes_null
    cdef public bint has_fallbacks, has_records, has_iterables, has_open_models, takes_raw_text
    cdef bint _has_zones, _has_two_formats

    cdef bytes _to_bytes(self, value, Purpose purpose)
    cdef _from_bytes(self, bytes encoded, Purpose purpose)
