cimport cython

from pyraft_fast._commands.envelope cimport inner_name, is_wrapped
from pyraft_fast._native._ahead cimport warm_entry
from pyraft_fast._native._entry cimport Header, header
from pyraft_fast._native._entry_level cimport begin_entry, end_entry
from pyraft_fast._server.machine_writes.apply cimport ChangeSet, ResultApplier
from pyraft_fast._server.writes.sessions cimport Sessions
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.command_stats cimport Stopwatch, CommandStats
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.reads.queue cimport ReadQueue
from pyraft_fast._server.writes.batches cimport PiggybackedRead
from pyraft_fast._server.writes.propose cimport Proposer

cdef int KIND_COMMANDS, KIND_READ
cdef Py_ssize_t AT_ONCE_MAX


cdef class Applier:
    cdef object _value_filter
    cdef public object _system
    cdef public object _host
    cdef object _store, _data_lock, _tracker
    cdef public object _dispatch_table
    cdef public Stopwatch _stopwatch
    cdef public Proposer _proposer
    cdef public ReadQueue _read_queue
    cdef public list _senders_to_flush
    cdef public object _membership_changed
    cdef public object _running_digest
    cdef public bint _digesting
    cdef list _checked
    cdef object _outcomes
    cdef unsigned long long _recorded_index, _digests_every
    cdef readonly bint are_ttls_paused
    cdef public dict _foreign
    cdef public object _versions, once
    cdef public object founded_ms
    cdef public Sessions sessions
    cdef public ResultApplier results
    cdef CommandStats _once_stats
    cdef public unsigned long long incarnation
    cdef public unsigned long long index
    cdef public unsigned long long term
    cdef public unsigned long long time_ms
    cdef public long long position
    cdef public bint applying
    cdef public list ops
    cdef tuple _authors
    cdef public bytes membership
    cdef public object members
    cdef public long long commands
    cdef public long long log_bytes
    cdef public long long commands_total
    cdef public object snapshot_wanted
    cdef public object _rng
    cdef object _rng_stream, _local_rng
    cdef public double _runs_until

    @cython.locals(began=double, now=double, waited_for=bint)
    cpdef give_way(self)
    @cython.locals(head=Header)
    cpdef record(self, record)
    @cython.locals(count=cython.longlong)
    cdef _apply_commands(self, Header head, record)
    cdef dict _known_commands(self)
    @cython.locals(change_set=ChangeSet)
    cdef _apply_results(self, Header head, result_header, source)
    @cython.locals(kind=int)
    cdef _apply_control_record(self, Header head, record)
    cdef _check_next(self, Header head)
    cdef _advance(self, Header head)
    @cython.locals(every=cython.ulonglong)
    cdef _begin_digest(self, unsigned long long index)
    @cython.locals(is_checked=bint)
    cdef _finish_entry(self, Header head)
    @cython.locals(
        done=Py_ssize_t, decoded=Py_ssize_t, count=Py_ssize_t, at=Py_ssize_t, position=Py_ssize_t,
        ops=list
    )
    cdef _apply_change_set(self, ChangeSet change_set, source, dict known)
    @cython.locals(done=Py_ssize_t, answered=Py_ssize_t, piece=list, ops=list)
    cdef _execute(self, Header head, source, dict known)
    @cython.locals(elsewhere=dict)
    cdef prefetch(self, list commands, store)
    cdef _apply(self, list commands, Py_ssize_t done, dict known)
    @cython.locals(
        position=Py_ssize_t, total=Py_ssize_t, requester=Requester, read=PiggybackedRead,
        limits=dict
    )
    cdef Py_ssize_t _answer(
        self, list commands, Py_ssize_t done, list ops, Py_ssize_t answered, dict known,
        ChangeSet change_set
    ) except -1
    @cython.locals(at=Py_ssize_t, read=PiggybackedRead)
    cdef dict _time_limits(self, list ops, Py_ssize_t first, Py_ssize_t position)
    cdef _answer_from_change_set(self, ChangeSet change_set, words)
    @cython.locals(is_own=bint)
    cdef list _own(
        self, unsigned long long incarnation, unsigned long long start, unsigned long long batch
    )
    cdef _command_of(self, dict known, target, words)
    @cython.locals(began=cython.longlong)
    cdef _run_piggybacked(self, BoundCommand command, words, requester)
    @cython.locals(plain=BoundCommand, stats=CommandStats, began=cython.longlong)
    cdef _run(self, command, words, requester)
    cpdef read_at(self, long long position, BoundCommand command, node, words)
    cpdef write_at(self, long long position, target, words)
    @cython.locals(command=BoundCommand)
    cdef CommandStats _stats_inside(self, wrapped)
