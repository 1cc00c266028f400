cimport cython

from pyraft_fast._native._entry cimport add_command
from pyraft_fast._native._queues cimport Queue
from pyraft_fast._server.writes.batches cimport OpenBatch, SentBatch, piggybacked_read, sent_batch
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.command_stats cimport CommandStats
from pyraft_fast._server.machine_writes.routing cimport BatchRouter
from pyraft_fast._server.writes.flow cimport FlowControl

cdef Bounds bounds
cdef OpenBatch NO_CALLS


cdef class Proposer:
    cdef public object _loop, _time
    cdef public object _sink
    cdef public list senders_to_flush
    cdef readonly FlowControl flow
    cdef public object _sweep_soon
    cdef public unsigned long long start
    cdef public bint serving
    cdef public object why_held
    cdef public bint is_out_of_memory
    cdef long long _marked_serial
    cdef public OpenBatch open
    cdef public long long serial
    cdef public Queue _unsent, _sent
    cdef OpenBatch _spare
    cdef public SentBatch _growing
    cdef public unsigned long long _next_number
    cdef public bint _turn_scheduled
    cdef public Py_ssize_t _seen_count
    cdef public Py_ssize_t _idle_turns
    cdef public CommandStats refused
    cdef bint _has_progressed, _has_timed_out
    cdef readonly long long added_bytes
    cdef public object _resent_after
    cdef object _shortcut
    cdef bint _was_lone
    cdef readonly bint is_delegated
    cdef object _direct_lock
    cdef readonly BatchRouter router
    cdef object _send_to_leader, _run_pipeline
    cdef bint _is_pipeline_due, _is_ending_turn

    cpdef write(self, Requester requester, words, long long target)
    cdef _note_calls(self, OpenBatch batch, long long target, words)
    cdef _enter(self, Requester requester, OpenBatch batch, Py_ssize_t writes)
    @cython.locals(most=Py_ssize_t, is_long=cython.bint)
    cdef _close_if_full(self, OpenBatch batch)
    cpdef Py_ssize_t piggybacks_left(self, Requester requester) except? -1
    cpdef bint may_piggyback(self, Requester requester) except -1
    cpdef piggyback(self, Requester requester, command, words)
    @cython.locals(command=BoundCommand)
    cpdef write_together(self, Requester requester, Requester sender, list commands)
    @cython.locals(command=BoundCommand, count=Py_ssize_t, nbytes=Py_ssize_t)
    cdef _add_writes(self, list commands)
    cdef _first(self, OpenBatch batch)
    cdef _schedule(self)
    @cython.locals(is_free=bint)
    cpdef bint take_turn(self) except -1
    cpdef end_turn(self)
    cdef _send_open(self)
    @cython.locals(count=Py_ssize_t)
    cdef bint _try_append(self, OpenBatch batch, SentBatch sent) except -1
    @cython.locals(count=Py_ssize_t)
    cdef bint _may_grow(self, OpenBatch batch) except -1
    cdef bint _has_space(self, OpenBatch batch) except -1
    cdef _close(self)
    cdef OpenBatch _open_next(self)
    cdef _send_unsent(self)
    @cython.locals(batch=OpenBatch)
    cdef OpenBatch _next_unsent(self)
    @cython.locals(count=Py_ssize_t, deadline=double, payload=bytes)
    cdef _send(self, OpenBatch batch)
    cdef bint _propose(self, SentBatch batch) except -1
    cdef _keep(self, SentBatch sent)
    cpdef delegate(self)
    cpdef reclaim(self)
    @cython.locals(sent=SentBatch, payload=bytes)
    cpdef bint send_direct(self, Requester requester, words, double now) except -1
    cpdef list applied(self, unsigned long long number)
    @cython.locals(batch=SentBatch)
    cdef SentBatch _next_sent(self)
    cdef void _grown_to(self, OpenBatch batch, Py_ssize_t nbytes) noexcept
    cpdef bint is_stuck(self) except -1
    cdef OpenBatch _open_for_writes(self)
