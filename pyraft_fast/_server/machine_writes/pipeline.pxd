cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._server.machine_writes.entry cimport Execution, PendingEntry, is_same_session
from pyraft_fast._server.writes.sessions cimport Sessions


@cython.final
cdef class MachineWritePipeline:
    cdef Sessions _sessions
    cdef dict _queue
    cdef object _in_flight
    cdef bint _is_timer_round_over
    cdef readonly bint is_leader

    cpdef bint is_empty(self) except -1
    cpdef PendingEntry newest(self)
    cpdef str newest_phase(self)
    @cython.locals(entry=PendingEntry)
    cpdef bint batch_arrived(self, batch, bint is_local) except -1
    @cython.locals(entry=PendingEntry, change_bytes=Py_ssize_t)
    cpdef PendingEntry next_queued(self)
    cdef bint has_barrier(self) except -1
    @cython.locals(entry=PendingEntry)
    cpdef bint is_duplicate(self, PendingEntry queued) except -1
    @cython.locals(is_plain=bint)
    cpdef bint admit(self, PendingEntry queued, bint has_only_calls) except -1
    cpdef bint may_join(self, PendingEntry queued, bint is_rollout) except -1
    cdef bint _may_share(self, PendingEntry entry, bint is_rollout) except -1
    @cython.locals(entry=PendingEntry)
    cpdef next_base(self, state_id)
    cpdef entry_started(self, PendingEntry entry)
    cpdef dequeue(self, PendingEntry taken)
    @cython.locals(entry=PendingEntry, earlier=list)
    cpdef list changes_seen_by(self, PendingEntry running)
    @cython.locals(entry=PendingEntry)
    cpdef bint is_number_in_flight(self, PendingEntry running, NumberedWrite write) except -1
    @cython.locals(execution=Execution, is_full=bint)
    cpdef bint calls_finished(self, PendingEntry entry, bint is_rollout) except -1
    @cython.locals(entry=PendingEntry)
    cpdef dict errors_of(self, entry_id)
    @cython.locals(entry=PendingEntry)
    cpdef bint entries_applied(self, state_id) except -1
    cdef Py_ssize_t _distance(self, batch_id) except? -1
    cdef bint _is_done(self, PendingEntry entry) except -1
    @cython.locals(earlier=PendingEntry, distance=Py_ssize_t)
    cdef bint _follows_in_order(self, PendingEntry entry) except -1
