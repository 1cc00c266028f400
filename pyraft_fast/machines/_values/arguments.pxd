from pyraft_fast.machines._values.value_type cimport ValueType

cdef _read(ValueType value_type, word, is_typed, notes)
