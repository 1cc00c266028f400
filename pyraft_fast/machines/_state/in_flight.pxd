cimport cython

from pyraft_fast._store.results cimport StoreChange
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport MachineTransaction


cdef class InFlight:
    cdef MachineTransaction _transaction
    cdef dict _overlays
    cdef object _calls

    @cython.locals(overlay=Overlay)
    cpdef begin(self, list batches)
    @cython.locals(count=Py_ssize_t, batch=list, change=StoreChange, overlay=Overlay)
    cdef bint _retire_applied(self, list batches) except -1
    @cython.locals(change=StoreChange, overlay=Overlay)
    cpdef add(self, list call)
    @cython.locals(overlay=Overlay)
    cpdef tuple end(self)
