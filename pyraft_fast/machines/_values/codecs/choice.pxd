cimport cython

from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class Choice(Codec):
    cdef public list members
    cdef public dict tags
    cdef readonly list maps
    cdef dict _classes
    cdef list _scalars, _arrays

    @cython.locals(codec=Codec)
    cpdef lower(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef lower_unlisted(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef bint fits(self, value) except -1
    cdef _tagged(self, Codec codec, data, value)
    cpdef Codec member(self, data)
