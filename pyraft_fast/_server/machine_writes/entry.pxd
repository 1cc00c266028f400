cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._native._entry cimport decode_commands
from pyraft_fast._server.machine_writes.apply cimport ChangeSet
from pyraft_fast._server.machine_writes.routing cimport BatchedCall, CallTally
from pyraft_fast._server.writes.batches cimport SentBatch
from pyraft_fast._store.computed cimport ResultHeader
from pyraft_fast._store.results cimport Result, StoreChange, pack_change_set

cdef Py_ssize_t ITEM_BYTES
cdef int STARTED, EXECUTING, OPEN, DELAYED, IN_PARTS, PROPOSED, HANDED_OFF, ENDED
cdef double inf
cdef object packb


@cython.final
cdef class BatchId:
    cdef readonly object incarnation
    cdef readonly unsigned long long start, number

    cdef bint has_session_of(self, BatchId other) except -1
    cdef bint is_same(self, BatchId other) except -1


@cython.final
cdef class Proposal:
    cdef readonly BatchId name
    cdef readonly Py_ssize_t count
    cdef readonly long long time_ms
    cdef readonly bytes payload

    cdef message(self)


@cython.final
cdef class PendingBatch(CallTally):
    cdef readonly BatchId id
    cdef readonly Py_ssize_t count, expiries
    cdef readonly bytes payload, packed_traces
    cdef readonly unsigned long long sent_checksum
    cdef readonly list commands, calls
    cdef readonly bint has_only_calls, is_change_set, skips_timers, is_repeated
    cdef readonly str newer_nid
    cdef readonly long long ahead_ms

    cdef message(self)
    @cython.locals(has_targets=bint, position=Py_ssize_t, target=cython.longlong, call=BatchedCall)
    cpdef find_calls(self, dict checksums, handlers)
    cdef bint is_barrier(self) noexcept
    cdef bint has_room_for_header(self) except -1
    cdef choose_form(self, bint is_change_set)
    cdef skip_timers(self)
    @cython.locals(attempt=PendingBatch)
    cdef PendingBatch next_attempt(self, Py_ssize_t expiries, long long ahead_ms)


@cython.final
cdef class PendingEntry:
    cdef readonly PendingBatch first
    cdef readonly list batches, calls, results, changes
    cdef readonly bytes base
    cdef readonly dict errors, moments
    cdef readonly ResultHeader header
    cdef readonly Proposal proposal
    cdef readonly ChangeSet change_set
    cdef readonly bint is_barrier, is_on_trial
    cdef readonly Py_ssize_t size_bytes, change_bytes, expiries
    cdef readonly long long now_ms, latest_moment_ms
    cdef unsigned long long term
    cdef double began, _callers_until_ms
    cdef dict _writes, _numbers
    cdef list _parts
    cdef bint _has_wait
    cdef int _phase
    cdef Py_ssize_t _newest_batch_index, _parts_sent
    cdef long long _since_ms, _until_ms, _ahead_ms, _took_ms

    cdef _enter(self, int phase, int predecessors)
    cdef bint is_executing(self) noexcept
    cpdef bint is_open(self) noexcept
    cdef bint is_in_parts(self) noexcept
    cdef bint is_proposed(self) noexcept
    cpdef bint is_handed_off(self) noexcept
    cdef bint has_ended(self) noexcept
    cdef leave_open(self)
    cpdef Proposal propose(self)
    cdef end(self)
    cpdef begin(self, bytes base, unsigned long long term, double now)
    cdef join(self, PendingBatch other)
    @cython.locals(index=Py_ssize_t)
    cdef BatchedCall next_call(self)
    @cython.locals(call=BatchedCall)
    cdef Py_ssize_t next_position(self) except -1
    cdef bint is_mid_batch(self) except -1
    cdef begin_slice(self, long long now_ms)
    cpdef end_slice(self, bint depends_on_time, long long until_ms)
    cdef _hold_only_before(self, long long until_ms)
    cdef add_moment(self, moment_us, long long until_ms)
    @cython.locals(is_answer=bint)
    cpdef add_result(self, Result result, NumberedWrite write)
    cdef bint has_used(self, NumberedWrite write) except -1
    @cython.locals(moments=dict, header=ResultHeader, batch=PendingBatch)
    cpdef seal(self, bytes entry_id, double now, moment_us)
    @cython.locals(write=NumberedWrite, numbers=dict, call=BatchedCall)
    cdef bytes _encode_results(self)
    cdef bytes _split(self, bytes data)
    @cython.locals(batch=PendingBatch, listed=list)
    cdef list _listed_batches(self)
    @cython.locals(name=BatchId, count=Py_ssize_t, pieces=list, batch=PendingBatch)
    cdef Proposal _proposal_with(self, ResultHeader header)
    @cython.locals(batch=PendingBatch)
    cpdef list next_attempts(self)


@cython.locals(made=BatchId)
cpdef BatchId batch_id(incarnation, unsigned long long start, unsigned long long number)
@cython.locals(proposal=Proposal)
cpdef Proposal make_proposal(BatchId name, Py_ssize_t count, long long time_ms, bytes payload)
@cython.locals(batch=PendingBatch)
cdef PendingBatch _pending_batch(
    BatchId name, Py_ssize_t count, bytes payload, unsigned long long checksum, bytes traces
)
cpdef PendingBatch received_batch(sent)
@cython.locals(has_timed_out=bint)
cpdef PendingBatch own_batch(incarnation, unsigned long long start, SentBatch sent)
@cython.locals(size=Py_ssize_t, change=StoreChange, is_shortened=bint)
cdef Py_ssize_t _bytes_in(Result result) except -1
