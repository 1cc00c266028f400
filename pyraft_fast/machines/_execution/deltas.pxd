cimport cython

from pyraft_fast._store.results cimport StoreChange, make_delta
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.encoded_store cimport EncodedStore
from pyraft_fast.machines._state.overlay cimport Overlay

cpdef list short_delta(Overlay overlay, StoreChange change)
@cython.locals(patched=dict, is_patchable=bint)
cdef dict _with_patches(Overlay overlay, dict items)
@cython.locals(may_have_deadlines=bint)
cdef list _moved_names(Overlay overlay, StoreChange change)
cpdef store_delta(EncodedStore view, StoreChange change)
