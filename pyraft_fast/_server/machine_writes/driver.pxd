cimport cython

from pyraft_fast._commands.data.once cimport Once
from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._store.results cimport Result
from pyraft_fast._native._msgpack cimport Writer, new_writer
from pyraft_fast._native._system cimport monotonic_ns
from pyraft_fast._server.apply.applier cimport Applier
from pyraft_fast._server.dispatch.command_stats cimport Stopwatch, Times
from pyraft_fast._server.machine_writes.entry cimport (
    PendingBatch, PendingEntry, Proposal, batch_id, make_proposal, own_batch, received_batch
)
from pyraft_fast._server.machine_writes.pipeline cimport MachineWritePipeline
from pyraft_fast._server.machine_writes.routing cimport BatchedCall
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.state cimport ReplicaState
from pyraft_fast._server.time_limits.call_supervisor cimport CallSupervisor
from pyraft_fast._server.writes.batches cimport SentBatch
from pyraft_fast._server.writes.propose cimport Proposer

cdef double SLICE_SECONDS
cdef int LEVEL_MIN
cdef object THIS_NODE, SENDER, NEWER_NODE, packb


@cython.final
cdef class MachineWriteDriver:
    cdef readonly object handoff, run_soon, times, _make_failure
    cdef readonly bint is_busy
    cdef readonly Executor _executor
    cdef public object _log_time_ms
    cdef public bint _is_on_break
    cdef MachineWritePipeline _pipeline
    cdef CallSupervisor _supervisor
    cdef Applier _applier
    cdef Once _once
    cdef Reader _reader
    cdef ReplicaState _state
    cdef Proposer _proposer
    cdef PendingEntry _running
    cdef object _store, _moments, _loop, _monotonic, _rollout, _apply_soon, _ask_if_alone
    cdef dict _other_programs
    cdef list _outgoing
    cdef unsigned long long _term, _entry_count, _leases_resumed_term
    cdef int _level
    cdef bint _is_available, _is_in_slice

    @cython.locals(batch=PendingBatch)
    cpdef bint send_to_leader(self, unsigned long long start, SentBatch sent) except -1
    cdef _run_after_applying(self)
    @cython.locals(is_in_flight=bint)
    cdef _forget_applied(self)
    cpdef bint may_execute(self) except -1
    cpdef run(self)
    @cython.locals(
        pipeline=MachineWritePipeline, newest=PendingEntry, batch=PendingBatch, began=double,
        now=double
    )
    cdef _run_slice(self)
    cdef bint _prepare_store(self) except -1
    @cython.locals(pipeline=MachineWritePipeline, entry=PendingEntry, is_rollout=bint)
    cdef bint _start(self, PendingBatch batch, double now) except -1
    @cython.locals(out=Writer)
    cdef bytes _new_entry_id(self)
    @cython.locals(
        is_resumed=bint, is_rollout=bint, now_ms=cython.longlong, log_ms=cython.longlong,
        now=double
    )
    cdef double _execute(self, PendingEntry entry) except? -1
    @cython.locals(began=double, now=double)
    cdef double _run_guarded(self, PendingEntry entry, bint is_resumed) except? -1
    @cython.locals(
        supervisor=CallSupervisor, call=BatchedCall, index=Py_ssize_t, now=double,
        began_ns=cython.longlong, until_ms=cython.longlong, reserved_us=cython.longlong,
        earlier_us=cython.longlong, result=Result, write=NumberedWrite, is_repeat_or_refused=bint,
        was_on_trial=bint
    )
    cdef _run_calls(self, PendingEntry entry, double slice_end)
    cdef bint _is_timer(self, BatchedCall call) except -1
    cdef _lead_clock(self, PendingEntry entry)
    cdef NumberedWrite _first_attempt(self, PendingEntry entry, envelope)
    cdef bint _needs_newer_node(self, PendingEntry entry) except -1
    @cython.locals(stopwatch=Stopwatch, times=Times)
    cdef _record_duration(self, BatchedCall call, long long took_ns)
    @cython.locals(newest=PendingEntry)
    cdef _seal_open_entry(self, double now)
    @cython.locals(ran_ahead=bint)
    cdef _seal(self, PendingEntry entry, double now)
    @cython.locals(proposal=Proposal)
    cdef _propose(self, PendingEntry entry)
    cdef _submit(self, Proposal proposal)
    @cython.locals(proposals=list, first=Proposal, proposal=Proposal, is_own=bint)
    cdef _send_outgoing(self)
