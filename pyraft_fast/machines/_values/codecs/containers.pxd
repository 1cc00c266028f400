cimport cython

from pyraft_fast.machines._values.codecs.base cimport Codec, shaped_like
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class ItemsCodec(Codec):
    cdef readonly object cls, item
    cdef Codec _item
    cdef object _abstract_at


cdef class TupleCodec(Codec):
    cdef readonly list items
    cdef list _items

    @cython.locals(codec=Codec)
    cdef _each(self, parts, Purpose purpose, bint lowers)
    @cython.locals(codec=Codec, at=Py_ssize_t)
    cpdef bint fits(self, value) except -1


cdef class MapCodec(Codec):
    cdef readonly object key, item
    cdef Codec _key, _item
    cdef bint _has_parts, _escapes_null

    cdef _lower_key(self, key, Purpose purpose)
    cdef _lift_key(self, key, Purpose purpose)
