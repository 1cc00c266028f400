cimport cython

from pyraft_fast._native._entry cimport header
from pyraft_fast._native._queues cimport Queue
from pyraft_fast._server.apply.applier cimport Applier
from pyraft_fast._server.dispatch.output cimport OutputStage
from pyraft_fast._server.dispatch.requester cimport flush_all
from pyraft_fast._server.machine_writes.driver cimport MachineWriteDriver
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.state cimport ReplicaState

cdef int KIND_READ
cdef unsigned long long HORIZON_UNIT, SOLE_VOTER


cdef class Turn:
    cdef list _senders_to_flush
    cdef readonly object drain_soon, flush_soon
    cdef ReplicaState _state
    cdef OutputStage _output
    cdef public bint is_role_pending, has_waiters
    cdef Applier _applier
    cdef Queue _taken
    cdef MachineWriteDriver _machine_writes
    cdef object _monotonic, _store, _lock, _monitor, _running_digest, _stall, _deadline
    cdef object _expiry, _saving, _changes, _channels, _outcomes, _dispatch_table
    cdef Reader _reader
    cdef object _roles, _availability, _loader

    cdef bint _may_apply(self) except -1
    @cython.locals(
        shown=tuple, index=cython.ulonglong, packed=cython.ulonglong, horizon_ms=cython.ulonglong,
        is_sole_voter=bint,
    )
    cpdef lease(self)
    cdef bint _is_unchanged_until(self, index, until_ms) except -1
    cdef _next_deadline_ms(self, index)
    @cython.locals(index=cython.ulonglong, has_entries=bint)
    cpdef drain(self)
    @cython.locals(taken=Queue)
    cdef bint _confirm_reads(self, consensus) except -1
    cdef Queue _take(self, consensus)
    @cython.locals(until=double, deferred=dict)
    cdef _apply_slice(self)
    @cython.locals(applier=Applier, taken=Queue)
    cdef bint _drain_some(self, consensus, double until) except -1
    cdef _apply(self, record)
    @cython.locals(has_waiters=bint)
    cpdef flush_replies(self)
