cimport cython

from pyraft_fast._native._msgpack cimport Reader, Writer
from pyraft_fast.machines._values.codecs.base cimport Codec, shaped_like
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class ItemsCodec(Codec):
    cdef readonly object cls, item
    cdef Codec _item
    cdef bint _is_sequence

    @cython.locals(at=Py_ssize_t)
    cdef write(self, value, Writer out, Purpose purpose)
    @cython.locals(count=Py_ssize_t, items=list)
    cdef read(self, Reader source, Purpose purpose)


cdef class TupleCodec(Codec):
    cdef readonly list items
    cdef list _items

    @cython.locals(codec=Codec, at=Py_ssize_t)
    cdef write(self, value, Writer out, Purpose purpose)
    @cython.locals(codec=Codec, items=list)
    cdef read(self, Reader source, Purpose purpose)
    @cython.locals(codec=Codec)
    cdef _each(self, parts, Purpose purpose, bint lowers)
    @cython.locals(codec=Codec, at=Py_ssize_t)
    cpdef bint fits(self, value) except -1


cdef class MapCodec(Codec):
    cdef readonly object key, item
    cdef Codec _key, _item
    cdef bint _has_parts, _has_warned, _escapes_null
    cdef object _key_class

    @cython.locals(entries=dict)
    cdef write(self, value, Writer out, Purpose purpose)
    cdef bint _has_regular_keys(self, dict entries) except -1
    @cython.locals(count=Py_ssize_t)
    cdef read(self, Reader source, Purpose purpose)
    cdef _lower_key(self, key, Purpose purpose)
    cdef _lift_key(self, key, Purpose purpose)
