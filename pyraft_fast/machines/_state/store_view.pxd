cimport cython

from pyraft_fast.machines._state.encoded_store cimport EncodedStore
from pyraft_fast.machines._state.encoding cimport encode_declared, encode_with_unknown
from pyraft_fast.machines._state.transaction cimport MachineTransaction
from pyraft_fast.machines._values.purpose cimport NotingPurpose
from pyraft_fast.machines._values.value_type cimport ValueType


cdef class StoreView(EncodedStore):
    cdef public bint is_simple, is_incomplete
    cdef public object simple_kind
    cdef public set retyped
    cdef public dict misread

    cpdef ValueType codec_of(self, str name)
    cpdef stored_or_default(self, str name)
    cpdef fetch(self, str name)
    cdef bint is_fixed(self, ValueType form) except -1
    cdef _note_use(self, str name)
    @cython.locals(form=ValueType, notes=NotingPurpose, has_made_up_default=bint)
    cdef _decode(self, str name, stored)
    @cython.locals(transaction=MachineTransaction)
    cdef bint _keeps_unknown(self) except -1
    @cython.locals(form=ValueType)
    cpdef assign(self, str name, value)
    cpdef remove(self, str name)
    cpdef check_write(self, str name)
    @cython.locals(form=ValueType)
    cpdef list_as_fetched(self, str name)
    @cython.locals(is_set=bint, form=ValueType)
    cpdef settle(self)
    cpdef encode_item(self, ValueType form, str name, value, before=*)
