from pyraft_fast.machines._values.conversions.answers cimport AnswerConversions


cdef class KeyConversions(AnswerConversions):
    cpdef str name(self, key)
    cdef _refuse_nan(self, name)
    cpdef key(self, str name)
