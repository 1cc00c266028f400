cimport cython

from pyraft_fast._native._ahead cimport warm_reads
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.output cimport OutputStage
from pyraft_fast._server.dispatch.requester cimport ReadRun, Requester
from pyraft_fast._server.writes.propose cimport Proposer
from pyraft_fast._server.reads.queue cimport ReadQueue
from pyraft_fast._server.dispatch.rounds cimport ReadMode, ReadGroup, read_group
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.command_stats cimport Stopwatch
from pyraft_fast._commands.gate cimport Gate

cdef Bounds bounds
cdef Py_ssize_t ELEMENTS_MAX


cdef class Reader:
    cdef public object host
    cdef object _lock_data, _unlock_data, _begin_read, _data, _deadlines
    cdef dict _first_keys
    cdef public Proposer proposer
    cdef public ReadQueue read_queue
    cdef public Stopwatch stopwatch
    cdef public Gate gate
    cdef readonly OutputStage output
    cdef public object holder
    cdef public bint alone
    cdef double _patient_until
    cdef public list postponed
    cdef public bint reading

    cdef enter_time(self, now_ms)
    cdef leave_time(self, before_ms)
    cpdef read(self, Requester requester, BoundCommand command, words)
    @cython.locals(read_level=ReadMode)
    cdef ReadGroup join(self, Requester requester, BoundCommand command, words, ReadGroup group)
    @cython.locals(run=ReadRun, group=ReadGroup)
    cpdef run_reads(self, Requester requester)
    @cython.locals(hides_loop=bint)
    cdef _execute(self, Requester requester, ReadRun run)
    @cython.locals(
        stopwatch=Stopwatch, output=OutputStage, group=ReadGroup, command=BoundCommand,
        prefetched=Py_ssize_t, position=Py_ssize_t, began=cython.longlong,
    )
    cdef _answer_reads(self, Requester requester, ReadRun run)
    cdef bint _is_quick_call(self, BoundCommand command, words) except -1
    cdef Py_ssize_t _prefetch(self, BoundCommand command, ReadRun run) except -1
    cdef bint is_noop(self, Requester requester, BoundCommand command, words) except -1
    @cython.locals(strict=ReadMode)
    cdef ReadGroup join_noop(
        self, Requester requester, BoundCommand command, words, ReadGroup group
    )
    cpdef bint write_noop(self, Requester requester, BoundCommand command, words) except -1
    cdef _answer_noop(self, BoundCommand command, words)
    cpdef sample_noop(self, BoundCommand command, words)
    cdef _try_noop(self, BoundCommand command, words)
    cdef bint _stays_noop(self, BoundCommand command, words) except -1


@cython.final
cdef class TimedRead:
    cdef Reader _reader
    cdef object _now_ms, _before_ms
