from pyraft_fast.machines._values.value_type cimport ValueType

cdef _read(ValueType form, word, is_typed, notes)
