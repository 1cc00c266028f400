cimport cython

from pyraft_fast._consensus.clock cimport ClusterClock
from pyraft_fast._consensus.lease_notice cimport LeaseNotice
from pyraft_fast._consensus.log.wal cimport Wal
from pyraft_fast._consensus.log.writer cimport LogWriter, WriteJob, write_job
from pyraft_fast._consensus.publisher cimport Publisher
from pyraft_fast._consensus.scheduler cimport Scheduler
from pyraft_fast._consensus.serving_side cimport BatchIntake, NoteRelay
from pyraft_fast._consensus.ticker cimport TickCounter
from pyraft_fast._consensus.transport.large_messages cimport Transfers
from pyraft_fast._consensus.transport.peers cimport PeerLinks
from pyraft_fast._consensus.transport.proposals cimport Proposal
from pyraft_fast._consensus.transport.receiver cimport Caller
from pyraft_fast._native._mailbox cimport Mailbox
from pyraft_fast._native._poller cimport Poller, Timer
from pyraft_fast._native._queues cimport Queue
from pyraft_fast._native._wire cimport (
    Entry, Frame, HardState, Message, decode_message, encode_message,
)
from pyraft_fast._raft.raft cimport Raft
from pyraft_fast._raft.work cimport RaftWork, ReadState

cdef int _MESSAGE, _NOTE, KIND_COMMANDS
cdef object APPEND_REPLY


cdef class Driver:
    cdef public Raft raft
    cdef public LogWriter disk
    cdef public Publisher publisher
    cdef public ClusterClock clock
    cdef public object system, snapshots, readiness, rollback_detector
    cdef public dict callers
    cdef public BatchIntake intake
    cdef public Transfers transfers
    cdef object _host, _me, _serving, _server, _loop, _turn_callback, _written_callback, _soft
    cdef object _reported, _resender, _lasts, _distances, _durable, _silence, _disk_space
    cdef tuple _followed
    cdef HardState _hard
    cdef Mailbox _mailbox
    cdef NoteRelay _notes
    cdef Queue _writing
    cdef Scheduler _scheduler
    cdef Timer _timer
    cdef str _damaged
    cdef Wal _wal
    cdef PeerLinks _links
    cdef Poller _poller
    cdef bint _turn_due, _is_removal_unreported, _is_refused, _has_released
    cdef list _waiters
    cdef TickCounter _ticks
    cdef long long _ticks_to_slow
    cdef LeaseNotice _notice

    cpdef wake(self)
    cpdef _tick(self)
    cdef long long _rest_ticks(self)
    cdef long long _due(self)
    @cython.locals(_=cython.longlong)
    cdef _pass_time(self, long long count)
    @cython.locals(count=cython.longlong)
    cdef _catch_up_ticks(self)
    cpdef propose(self, Proposal proposal)
    @cython.locals(took=bint)
    cdef bint _propose(self, Proposal proposal)
    cpdef read(self, long long context, bint by_lease)
    cpdef pump(self)
    cpdef peer_frame(self, Caller caller, Frame frame)
    @cython.locals(work=RaftWork, read=ReadState, request=cython.ulonglong)
    cpdef _turn(self)
    @cython.locals(message=Message)
    cpdef _send(self, outgoing)
    @cython.locals(message=Message, stable=cython.longlong, is_ack=bint)
    cdef _send_synced(self, outgoing)
    @cython.locals(job=WriteJob, entry=Entry)
    cpdef _write(self, RaftWork work)
    @cython.locals(entry=Entry, work=RaftWork)
    cpdef _written(self)
    cdef bint _are_links_stale(self)
    cdef _wake_waiters(self)
