cimport cython

from pyraft_fast.machines._values.purpose cimport Purpose
from pyraft_fast.machines._values.value_type cimport ValueType


@cython.final
cdef class WordReader:
    cdef ValueType _value_type
    cdef str _what

    cdef _read_noting(self, word, Purpose notes)
