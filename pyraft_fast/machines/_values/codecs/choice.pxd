cimport cython

from pyraft_fast._native._msgpack cimport Reader, Writer
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.codecs.record cimport RecordCodec
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class Choice(Codec):
    cdef public list members
    cdef public dict tags
    cdef readonly list maps
    cdef dict _classes, _heads, _named
    cdef list _scalars, _arrays

    @cython.locals(codec=Codec)
    cpdef lower(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef lower_unlisted(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef bint fits(self, value) except -1
    @cython.locals(record=RecordCodec)
    cdef write(self, value, Writer out, Purpose purpose)
    @cython.locals(codec=Codec, record=RecordCodec)
    cdef read(self, Reader source, Purpose purpose)
    cdef dict _record_heads(self)
    cdef _tagged(self, Codec codec, data, value)
    cpdef Codec member(self, data)
