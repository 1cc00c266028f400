cimport cython

from pyraft_fast._store.results cimport store_change
from pyraft_fast._native._keyspace cimport asked, get_untracked
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport MachineTransaction
from pyraft_fast.machines._state.write_set cimport WriteSet
from pyraft_fast.machines._values.value_type cimport ValueType

cdef dict NO_DEADLINES
cdef frozenset NO_NAMES


cdef class EncodedStore(WriteSet):
    cdef public MachineTransaction transaction
    cdef public object data, stored_deadlines
    cdef tuple _as_tuple
    cdef public object conversion, first_defaults
    cdef public bint may_drop
    cdef dict _before

    cpdef enter(self)
    cpdef ValueType form_of(self, str name)
    @cython.locals(overlay=Overlay)
    cdef stored_value(self, str name)
    cpdef committed_value(self, str name)
    cdef as_committed(self, str name, stored)
    cpdef bint has_deadlines(self) except -1
    cpdef stored_deadline(self, str name)
    @cython.locals(changes=dict, deadlines=dict, is_timed=bint)
    cpdef capture(self, list captured)
    cpdef store_logged(self, store)
    cpdef store_directly(self, store)
    @cython.locals(data=object, stored_deadlines=object, had_deadlines=bint)
    cdef _write(self, store)
    cdef _note_before(self, names)
    cdef _report(self)
    cdef _note_old(self, str name, stored)
    cdef _update_watchers(self, names)
    cpdef touched(self, names)
    @cython.locals(deadlines=dict)
    cdef dict _logged_deadlines(self, dict changes)
