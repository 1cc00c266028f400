cimport cython

from pyraft_fast._commands.call_context cimport CallContext
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.rules cimport MachineRules
from pyraft_fast.machines._state.write_set cimport WriteSet
from pyraft_fast.machines._values.purpose cimport NotingPurpose

cdef object get_ident


cdef class MachineTransaction:
    cdef public object store
    cdef public object databases
    cdef public object tracker
    cdef public object outcome
    cdef public str command
    cdef public bint is_open
    cdef public bint is_write, is_snapshot, keeps_fetched
    cdef public object thread
    cdef public int level
    cdef long long _moment_us
    cdef readonly MachineRules rules
    cdef object _rules_of, _on_level
    cdef public dict resets
    cdef public Py_ssize_t scan_items_max
    cdef public dict watchers
    cdef public tuple write_sets
    cdef public list read_set
    cdef public object feed
    cdef public object assignments
    cdef public dict overlays
    cdef dict _spare_overlays
    cdef public list captured
    cdef public object unknown, default_writer
    cdef readonly bint has_unknown
    cdef list fetched
    cdef NotingPurpose decoder_notes
    cdef public object savepoint, pending_exception, migrate_signal
    cdef readonly object decimals
    cdef CallContext _spare_context
    cdef public object on_timers, cluster
    cdef public object in_direct_read, refuse_nested, unreadable

    cpdef begin(self, str command, bint is_write, bint may_wait)
    @cython.locals(level=int)
    cpdef follow_level(self)
    @cython.locals(write_set=WriteSet)
    cpdef end(self)
    @cython.locals(write_set=WriteSet)
    cpdef bint settle(self) except -1
    cpdef bint refuses_mistakes(self) except -1
    cpdef bint may_change(self) except -1
    @cython.locals(write_set=WriteSet)
    cpdef commit(self)
    @cython.locals(overlay=Overlay)
    cpdef Overlay overlay_of(self, str store_name)
    cdef put_overlay_back(self, str store_name, Overlay overlay)
    @cython.locals(context=CallContext)
    cdef CallContext take_context(self)
    cdef put_context_back(self, CallContext context)
