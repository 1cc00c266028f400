cimport cython

from pyraft_fast._store.results cimport StoreChange, clearing_change, store_change
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.encoded_store cimport EncodedStore
from pyraft_fast.machines._state.overlay cimport Overlay

cdef object thresholds

@cython.locals(items=dict, moved=list)
cpdef StoreChange short_delta(Overlay overlay, StoreChange change)
cpdef StoreChange whole_delta(StoreChange change)
@cython.locals(patched=dict, is_patchable=bint)
cdef dict _with_patches(Overlay overlay, dict items)
@cython.locals(may_have_deadlines=bint)
cdef list _moved_names(Overlay overlay, StoreChange change)
cpdef store_delta(EncodedStore view, StoreChange change)
