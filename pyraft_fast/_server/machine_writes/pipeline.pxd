cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._native._entry cimport has_payload
from pyraft_fast._server.machine_writes.apply cimport ChangeSet, OwnEntries
from pyraft_fast._server.machine_writes.entry cimport BatchId, PendingBatch, PendingEntry, Proposal
from pyraft_fast._server.writes.sessions cimport Sessions

cdef Py_ssize_t OPEN_CALLS_MAX, OPEN_BYTES_MAX


cdef class MachineWritePipeline(OwnEntries):
    cdef Sessions _sessions
    cdef list _queue, _in_flight
    cdef bint _is_timer_round_over
    cdef readonly bint is_leader

    cpdef bint is_empty(self) except -1
    cpdef PendingEntry newest(self)
    cpdef bint batch_arrived(self, PendingBatch batch, bint is_local) except -1
    @cython.locals(at=Py_ssize_t, queued=PendingBatch)
    cdef _enqueue(self, PendingBatch batch)
    @cython.locals(entry=PendingEntry, change_bytes=Py_ssize_t)
    cpdef PendingBatch next_queued(self)
    @cython.locals(newest=PendingEntry)
    cdef bint has_barrier(self) except -1
    @cython.locals(entry=PendingEntry, batch=PendingBatch)
    cpdef bint is_duplicate(self, PendingBatch queued) except -1
    cpdef bint admit(self, PendingBatch queued) except -1
    @cython.locals(newest=PendingEntry, is_open=bint)
    cpdef PendingEntry entry_to_join(self, PendingBatch queued, bint is_rollout)
    cdef bint _may_share(self, PendingBatch batch, bint is_rollout) except -1
    @cython.locals(entry=PendingEntry)
    cpdef bytes next_base(self, bytes state_id)
    cpdef entry_started(self, PendingEntry entry)
    @cython.locals(taken=PendingBatch)
    cpdef dequeue(self)
    @cython.locals(batch=PendingBatch, taken=list, others=list)
    cdef list _take_session(self, BatchId member)
    @cython.locals(entry=PendingEntry, seen=list)
    cpdef list changes_seen_by(self, PendingEntry running)
    @cython.locals(entry=PendingEntry)
    cpdef bint is_number_in_flight(self, PendingEntry running, NumberedWrite write) except -1
    @cython.locals(batch=PendingBatch)
    cdef bint holds_up_others(self, PendingEntry running) except -1
    @cython.locals(is_full=bint)
    cpdef bint calls_finished(self, PendingEntry entry, bint is_rollout) except -1
    @cython.locals(batch=PendingBatch)
    cpdef timer_was_slow(self, PendingEntry running)
    @cython.locals(entry=PendingEntry, proposal=Proposal)
    cdef ChangeSet change_set_of(self, record)
    @cython.locals(entry=PendingEntry)
    cdef dict errors_of(self, bytes entry_id)
    @cython.locals(entry=PendingEntry)
    cpdef bint entries_applied(self, bytes state_id) except -1
    @cython.locals(entry=PendingEntry, first=BatchId)
    cpdef bint entry_skipped(self, BatchId name, header, time_ms) except -1
    @cython.locals(entry=PendingEntry)
    cpdef list proposals_lost(self)
    @cython.locals(entry=PendingEntry)
    cpdef handoff_timed_out(self)
    @cython.locals(entry=PendingEntry, batch=PendingBatch)
    cdef _start_over(self, BatchId behind_gap)
    @cython.locals(entry=PendingEntry)
    cdef _drop_in_flight(self)
    cdef long long _distance(self, BatchId batch) except? -1
    cpdef _rank(self, PendingBatch batch)
    @cython.locals(batch=PendingBatch)
    cdef bint _is_done(self, PendingEntry entry) except -1
    @cython.locals(
        missing_count=cython.longlong, entry=PendingEntry, batch=PendingBatch, is_earlier=bint
    )
    cdef bint _follows_in_order(self, BatchId later, PendingEntry own_entry) except -1
