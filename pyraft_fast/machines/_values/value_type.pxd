from pyraft_fast.machines._values.conversions.keys cimport KeyConversions


cdef class ValueType(KeyConversions):
    cdef public ValueType declared, level8_type
    cdef public tuple declaration
    cdef public bint is_fixed, hides_changes, differs_at_level_11
