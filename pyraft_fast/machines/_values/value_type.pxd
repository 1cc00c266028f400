cimport cython

from pyraft_fast._native._keyspace cimport storable


cdef class ValueType:
    cdef public object kind
    cdef public object codec
    cdef public ValueType declared
    cdef public str title
    cdef public list classes
    cdef public bint is_simple
    cdef public bint is_fixed
    cdef public bint is_opaque
    cdef public bint has_zones
    cdef public bint has_replies
    cdef public bint is_parted
    cdef public bint has_spellings
    cdef public bint needs_codec
    cdef public bint has_rules
    cdef public bint takes_bytes
    cdef public object check
    cdef public object fetch_known
    cdef public object gaps
    cdef public object generated_gaps
    cdef int _complete_byte
    cdef object _screen
    cdef bint _lifts
    cdef bint _lowers
    cdef bint _lowers_answers
    cdef bint _has_json_keys
    cdef bint _has_bytes
    cdef readonly bint has_bools
    cdef readonly bint _has_sets
    cdef readonly object _encode
    cdef readonly object _decode
    cdef object _fetch
    cdef object _verify
    cdef frozenset _records
    cdef bint _has_own_output

    @cython.locals(text=str, is_number=bint)
    cpdef read(self, word, bint is_typed=*)
    cpdef bint lacks_generated(self, word) except -1
    cpdef plain(self, value, bint has_zones=*)
    cpdef bint _is_lifted(self, bint is_typed) except -1
    cpdef _builtins(self, value, bint str_keys)
    cpdef answer(self, value)
    cpdef reply(self, value, bint is_typed)
    cpdef shown(self, value)
    cpdef take(self, answer)
    cpdef keep(self, value, before=*)
    @cython.locals(data=bytes)
    cpdef completed(self, stored)
    cdef _check(self, stored)
    cpdef str name(self, key)
    cpdef fetch(self, stored)
