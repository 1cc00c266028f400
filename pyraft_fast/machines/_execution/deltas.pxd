cimport cython

from pyraft_fast._store.results cimport StoreChange, clearing_change, store_change
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.encoded_store cimport EncodedStore
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport MachineTransaction


@cython.final
cdef class Sizes:
    cdef Py_ssize_t cleared_items_min, patched_item_bytes_min


cdef Sizes sizes

@cython.locals(deltas=list, at=Py_ssize_t, change=StoreChange, delta=StoreChange)
cpdef list short_deltas(MachineTransaction transaction, list changes)
@cython.locals(items=dict, moved=list, may_have_deadlines=bint)
cdef StoreChange _short_delta(Overlay overlay, StoreChange change)
cpdef StoreChange whole_delta(StoreChange change)
@cython.locals(patched=dict, is_patchable=bint)
cdef dict _with_patches(Overlay overlay, dict items)
cdef list _moved_names(Overlay overlay, StoreChange change, bint may_have_deadlines)
cpdef store_delta(EncodedStore view, StoreChange change)
