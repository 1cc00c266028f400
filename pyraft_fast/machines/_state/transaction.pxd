cimport cython

from pyraft_fast._commands.state.results cimport store_change
from pyraft_fast._native._keyspace cimport asked, get_untracked
from pyraft_fast.machines._values.purpose cimport Purpose
from pyraft_fast.machines._values.value_type cimport ValueType
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.rules cimport MachineRules

cdef class StoreView
cdef Py_ssize_t LARGE_BYTES_MIN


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
    cdef readonly MachineRules rules
    cdef object _rules_of, _on_level
    cdef public dict resets
    cdef public Py_ssize_t walk_max
    cdef public dict views
    cdef public tuple parts
    cdef public list looks
    cdef public object feed
    cdef public object assignments
    cdef public dict overlays
    cdef public list captured
    cdef public object unknown, default_writer
    cdef readonly bint has_unknown
    cdef list fetched
    cdef Purpose fetching
    cdef public object savepoint, waited, migrate_signal
    cdef readonly object decimals, copy_decimals
    cdef public object on_timers, cluster
    cdef public object in_direct_read, refuse_nested, unreadable

    cpdef begin(self, str command, bint is_write, bint may_wait)
    @cython.locals(level=int)
    cpdef follow_level(self)
    @cython.locals(view=StoreView)
    cpdef end(self)
    @cython.locals(view=StoreView)
    cpdef bint settle(self) except -1
    cpdef bint may_change(self) except -1
    @cython.locals(view=StoreView)
    cpdef commit(self)
    @cython.locals(overlay=Overlay)
    cpdef Overlay overlay_of(self, str store_name)


cdef class StoreView:
    cdef public str store_name
    cdef public MachineTransaction transaction
    cdef public object store
    cdef public object data
    cdef public object ends
    cdef public bint is_simple
    cdef public object simple_kind
    cdef public set retyped
    cdef public dict misread
    cdef public bint may_drop
    cdef public bint is_used
    cdef public dict held
    cdef public set set_names
    cdef public dict changes
    cdef public dict deadlines
    cdef public set removed
    cdef public set updated, remembered
    cdef public list views
    cdef public object conversion
    cdef public bint is_incomplete
    cdef public object first_defaults
    cdef public object key
    cdef tuple alone
    cdef public Overlay overlay
    cdef public object own_changes, key_order
    cdef public long long edits

    cpdef ValueType form_of(self, str name)
    cpdef ValueType codec_of(self, str name)
    cpdef before(self, str name)
    @cython.locals(overlay=Overlay)
    cdef found(self, str name)
    cpdef raw(self, str name)
    cpdef bint has_deadlines(self) except -1
    cpdef stored_deadline(self, str name)
    cpdef forget(self)
    cpdef enter(self)
    cpdef fetch(self, str name)
    cdef _note_use(self, str name)
    @cython.locals(form=ValueType, notes=Purpose)
    cdef _decode(self, str name, stored)
    @cython.locals(form=ValueType)
    cpdef remember(self, str name)
    @cython.locals(form=ValueType)
    cpdef assign(self, str name, value)
    cpdef remove(self, str name)
    cpdef check_write(self, str name)
    cpdef kept(self, ValueType form, str name, value, before=*)
    cdef _encode(self, ValueType form, value, before)
    cdef _encode_for_log(self, ValueType form, str name, value, before)
    @cython.locals(transaction=MachineTransaction, notes=Purpose)
    cdef _note_replaced(self, ValueType form, str name)
    @cython.locals(is_set=bint, form=ValueType)
    cpdef settle(self)
    @cython.locals(changes=dict, deadlines=dict)
    cpdef capture(self, list captured)
    cpdef take(self, store)
    cpdef put(self, store)
    @cython.locals(data=object, ends=object)
    cdef _write(self, store)
    cdef _report(self)
    cpdef touched(self, names)
