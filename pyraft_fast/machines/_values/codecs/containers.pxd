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
    cdef _each(self, elements, Purpose purpose, bint lowers)
    @cython.locals(codec=Codec, at=Py_ssize_t)
    cpdef bint fits(self, value) except -1
