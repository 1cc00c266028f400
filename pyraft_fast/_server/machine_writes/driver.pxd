cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._commands.state.results cimport Result, StoreChange
from pyraft_fast._native._entry cimport seal
from pyraft_fast._native._system cimport monotonic_ns
from pyraft_fast._server.apply.applier cimport Applier
from pyraft_fast._server.dispatch.command_stats cimport Stopwatch, Times
from pyraft_fast._server.time_limits.call_supervisor cimport CallSupervisor
from pyraft_fast._server.machine_writes.entry cimport Progress, Staged
from pyraft_fast._server.machine_writes.routing cimport BatchedCall

cdef Py_ssize_t ITEM_BYTES


@cython.locals(size=Py_ssize_t, changes=list, change=StoreChange)
cdef Py_ssize_t _bytes_in(list calls) except -1


cdef class Stage:
    cdef public object failure, handoff, soon, times, _flight, _may_compute, _log_time_ms
    cdef CallSupervisor _supervisor
    cdef object _state, _rollout, _monotonic, _drain_soon
    cdef public bint is_busy
    cdef public dict _queue
    cdef Applier _applier
    cdef readonly Executor _executor
    cdef object _host, _loop, _results, _reader, _proposer, _serials, _resumed_term
    cdef object _ended_timer_round
    cdef list _outgoing
    cdef bint _leads, _is_resting

    cpdef long long _ahead(self, Staged staged) except? -1
    cdef bint _is_spent(self, Staged staged) except -1
    @cython.locals(sent=Staged, ahead=cython.longlong)
    cdef bint _follows_in_order(self, Staged staged) except -1
    @cython.locals(sent=Staged)
    cdef bint _is_known(self, Staged staged) except -1
    @cython.locals(call=BatchedCall)
    cdef bint _is_change_set(self, Staged staged, list commands, dict calls) except -1
    cdef bint _may_share(self, Staged staged) except -1
    cdef _join(self, Staged opened, Staged staged, dict calls)
    cdef bint _may_stay_open(self, Staged staged, Progress progress) except -1
    cdef _close_open(self)
    @cython.locals(sent=Staged)
    cdef NumberedWrite _first_attempt(self, Staged staged, once)
    @cython.locals(staged=Staged)
    cdef _retire(self)
    @cython.locals(staged=Staged, sent=Staged)
    cdef _run(self)
    @cython.locals(sent=Staged)
    cdef bint _has_room(self) except -1
    @cython.locals(calls=dict)
    cdef bint _start(self, Staged staged) except -1
    @cython.locals(sent=Staged)
    cdef _compute(self, Staged staged)
    cdef _finish(self, Staged staged)
    @cython.locals(
        place=Py_ssize_t, until=double, term=cython.ulonglong, times=Times, stopwatch=Stopwatch,
        began_ns=cython.longlong, took_ns=cython.longlong, result=Result
    )
    cdef _run_calls(self, Staged staged, Progress progress)
    cdef _seal(self, Staged staged, header, wait_ms)
    @cython.locals(staged=Staged)
    cdef str _last_phase(self)
    cdef _submit(self, batch)
    cdef _pass_on(self, list batches)
