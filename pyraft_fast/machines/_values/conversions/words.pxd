from pyraft_fast.machines._values.conversions.state cimport StateConversions
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object decode, natural, PackedArgument


cdef class WordConversions(StateConversions):
    cpdef plain(self, value, bint has_zones=*)
    cdef _lower_whole(self, value, Purpose purpose)
    cpdef read(self, word, bint is_typed=*)
    cpdef parse(self, word, Purpose purpose)
    cpdef data_in(self, word)
    cpdef bint is_prepared(self, word) except -1
