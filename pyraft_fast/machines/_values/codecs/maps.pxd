cimport cython

from pyraft_fast._native._msgpack cimport Reader, Writer
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class MapCodec(Codec):
    cdef readonly object key, item
    cdef Codec _key, _item
    cdef bint _has_compound_keys, _escapes_null
    cdef object _key_class

    @cython.locals(entries=dict)
    cdef write(self, value, Writer out, Purpose purpose)
    cdef bint _has_regular_keys(self, dict entries) except -1
    @cython.locals(count=Py_ssize_t)
    cdef read(self, Reader source, Purpose purpose)
    cdef _lower_key(self, key, Purpose purpose)
    cdef _lower_call_key(self, key, Purpose purpose)
    cdef _refuse_false_json(self, key, data)
    cdef _lift_key(self, data, Purpose purpose)


cdef bint _looks_like_json(data) except -1
cdef bint _is_hashable(data) except -1
