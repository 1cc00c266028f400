from pyraft_fast._native._msgpack cimport new_reader, new_writer
from pyraft_fast.machines._values.conversions.words cimport WordConversions
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object Unshared


cdef class AnswerConversions(WordConversions):
    cpdef reply(self, value, bint is_typed, bint has_booleans=*)
    cpdef pack_reply(self, value)
    cpdef encode_reply(self, value)
    cdef _whole_answer(self, value, Purpose purpose)
