cimport cython

from pyraft_fast.machines._state.encoded_store cimport EncodedStore
from pyraft_fast.machines._state.transaction cimport MachineTransaction
from pyraft_fast.machines._values.purpose cimport NotingPurpose
from pyraft_fast.machines._values.value_type cimport ValueType

cdef Py_ssize_t LARGE_BYTES_MIN

@cython.locals(checks_constraints=bint)
cpdef encode_declared(MachineTransaction transaction, ValueType form, value, before)
@cython.locals(transaction=MachineTransaction, may_inherit=bint)
cpdef encode_with_unknown(EncodedStore view, ValueType form, str name, value, before)
@cython.locals(transaction=MachineTransaction, notes=NotingPurpose)
cdef _save_unknown_fields_of_replaced(EncodedStore view, ValueType form, str name)
cdef _without_dropped(EncodedStore view, ValueType form, stored)
