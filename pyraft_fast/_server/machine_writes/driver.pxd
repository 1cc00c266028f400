cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._store.results cimport Result
from pyraft_fast._native._entry cimport seal
from pyraft_fast._native._system cimport monotonic_ns
from pyraft_fast._server.apply.applier cimport Applier
from pyraft_fast._server.dispatch.command_stats cimport Stopwatch, Times
from pyraft_fast._server.machine_writes.entry cimport Execution, PendingEntry
from pyraft_fast._server.machine_writes.pipeline cimport MachineWritePipeline
from pyraft_fast._server.machine_writes.routing cimport BatchedCall, batch_to_execute
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.time_limits.call_supervisor cimport CallSupervisor

cdef list _decode_commands(batch)


cdef class MachineWriteDriver:
    cdef readonly object handoff, run_soon, times, _make_failure
    cdef readonly bint is_busy
    cdef readonly Executor _executor
    cdef public object _may_execute, _log_time_ms
    cdef MachineWritePipeline _pipeline
    cdef CallSupervisor _supervisor
    cdef Applier _applier
    cdef Reader _reader
    cdef object _store, _loop, _monotonic, _state, _proposer, _rollout, _apply_soon
    cdef object _entry_serials, _leases_resumed_term
    cdef list _outgoing
    cdef bint _is_on_break

    cdef _run_after_applying(self)
    cdef _forget_applied(self)
    @cython.locals(pipeline=MachineWritePipeline, entry=PendingEntry, phase=str)
    cdef _run_slice(self)
    cdef bint _prepare_store(self) except -1
    @cython.locals(pipeline=MachineWritePipeline, commands=list, calls=dict, is_rollout=bint)
    cdef bint _start(self, PendingEntry entry) except -1
    @cython.locals(call=BatchedCall)
    cdef bint _has_only_calls(self, list commands, dict calls) except -1
    cdef _new_entry_id(self)
    @cython.locals(execution=Execution, is_resumed=bint, stays_open=bint, now_ms=object)
    cdef _execute(self, PendingEntry entry)
    @cython.locals(
        execution=Execution, supervisor=CallSupervisor, index=Py_ssize_t, slice_end=double,
        term=cython.ulonglong, began_ns=cython.longlong, result=Result, write=NumberedWrite,
        is_repeat_or_refused=bint, was_on_trial=bint, logs_moments=bint
    )
    cdef _run_calls(self, PendingEntry entry)
    @cython.locals(execution=Execution)
    cdef _lead_clock(self, PendingEntry entry)
    cdef NumberedWrite _first_attempt(self, PendingEntry entry, envelope)
    cdef bint _needs_newer_node(self, PendingEntry entry) except -1
    @cython.locals(stopwatch=Stopwatch, times=Times)
    cdef _record_duration(self, words, envelope, long long took_ns)
    cdef _seal_open_entry(self)
    cdef _seal(self, PendingEntry entry)
    cdef _submit(self, batch)
    cdef _send_to_consensus(self, list batches)
