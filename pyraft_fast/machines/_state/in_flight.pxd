cimport cython

from pyraft_fast._native._queues cimport Queue
from pyraft_fast._store.results cimport StoreChange
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport MachineTransaction

cdef object thresholds


cdef class InFlight:
    cdef MachineTransaction _transaction
    cdef dict _overlays
    cdef Queue _calls

    @cython.locals(transaction=MachineTransaction, overlay=Overlay, batch=list)
    cpdef begin(self, list batches)
    @cython.locals(overlay=Overlay)
    cdef _continue_overlays(self)
    @cython.locals(
        count=Py_ssize_t, batch=list, call=list, calls=Queue, change=StoreChange, overlay=Overlay
    )
    cdef bint _retire_applied(self, list batches) except -1
    @cython.locals(change=StoreChange, overlay=Overlay)
    cpdef add(self, list call)
    @cython.locals(overlay=Overlay, is_timed=bint, until_ms=cython.longlong)
    cpdef tuple end(self)
