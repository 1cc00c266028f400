cimport cython

from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._native._entry cimport seal
from pyraft_fast._native._system cimport monotonic_ns
from pyraft_fast._server.apply.applier cimport Applier
from pyraft_fast._server.writes.calls cimport CallTally


@cython.locals(size=Py_ssize_t, items=dict)
cdef Py_ssize_t _bytes_in(list calls) except -1


cdef class Progress:
    cdef readonly list positions, words, onces
    cdef dict results, errors
    cdef Py_ssize_t done
    cdef bint is_held
    cdef readonly object base, term
    cdef object now_ms, since_ms, until_ms
    cdef double began

    cdef limit(self, until_ms)


cdef class Staged(CallTally):
    cdef public object batch, header, entry, took_ms, newer_nid
    cdef public tuple key, session
    cdef public list parts, changes
    cdef public dict numbers
    cdef public Py_ssize_t misses, parts_sent, change_bytes
    cdef public bint is_barrier, skips_timers
    cdef public Progress progress


cdef class Stage:
    cdef public object failure, soon, times, _flight, _may_compute, _log_time_ms
    cdef object _state, _supervisor, _rollout, _monotonic, _drain_soon
    cdef public bint is_busy
    cdef public dict _queue
    cdef Applier _applier
    cdef readonly Executor _executor
    cdef object _host, _loop, _results, _reader, _proposer, _serials, _resumed_term
    cdef object _ended_timer_round
    cdef list _outgoing
    cdef bint _leads, _is_resting
    cdef double _paused_until

    @cython.locals(staged=Staged)
    cdef _retire(self)
    @cython.locals(staged=Staged, sent=Staged)
    cdef _run(self)
    @cython.locals(sent=Staged)
    cdef bint _has_room(self) except -1
    @cython.locals(calls=dict)
    cdef bint _start(self, Staged staged) except -1
    @cython.locals(sent=Staged)
    cdef _compute(self, Staged staged, Progress progress)
    cdef _finish(self, Staged staged, Progress progress)
    @cython.locals(place=Py_ssize_t, until=double)
    cdef _run_calls(self, Staged staged, Progress progress)
    cdef _seal(self, Staged staged, header, wait_ms)
    cdef _propose(self, Staged staged)
    cdef _submit(self, batch)
    cdef _pass_on(self, list batches)
