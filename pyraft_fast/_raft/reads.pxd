cimport cython

from pyraft_fast._native._queues cimport Numbers, Queue
from pyraft_fast._native._quorum cimport commit_index
from pyraft_fast._native._wire cimport Entry, Message
from pyraft_fast._raft.base cimport BaseState, compose
from pyraft_fast._raft.leases cimport LeaderLease
from pyraft_fast._raft.loans cimport Borrower, Lender
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.progress cimport Progress
from pyraft_fast._raft.work cimport read_state

cdef object READ, READ_REPLY


@cython.final
cdef class PublishedLease:
    cdef public long long commit, clock_ms, until_ms, horizon_ms
    cdef public bint is_sole

    @cython.locals(same_times=bint, same_kind=bint)
    cpdef bint equals(self, PublishedLease other)


@cython.final
cdef class _Round:
    cdef public long long number, commit, clock_ms
    cdef public list asks


@cython.final
cdef class _Bundle:
    cdef public long long tick, requests
    cdef public list contexts
    cdef public bint by_lease


@cython.final
cdef class Reads:
    cdef public list waiting, by_lease, done, failed, postponed
    cdef public Queue rounds
    cdef public bint has_requests
    cdef public long long lease_wanted_until_tick, number, clock_ms
    cdef LeaderLease _lease
    cdef Lender _lender
    cdef Borrower _borrower
    cdef long long _unconfirmed_ms, _bundle_number
    cdef dict _bundles

    @cython.locals(log=EntryLog, allowed_ms=cython.longlong, newest=Entry, following=Entry)
    cdef long long _cap(self, BaseState raft, long long clock_ms)
    @cython.locals(shown=PublishedLease)
    cpdef answer_by_lease(self, BaseState raft)
    @cython.locals(
        until_ms=cython.longlong, commit=cython.longlong, clock_ms=cython.longlong, newest=Entry
    )
    cpdef PublishedLease by_lease_now(self, BaseState raft)
    @cython.locals(peer=Progress, clock_ms=cython.longlong, done=_Round, can_wait=bint)
    cpdef answer_voters(self, BaseState raft)
    @cython.locals(clock_ms=cython.longlong)
    cpdef bint begin_round(self, BaseState raft)
    @cython.locals(upto=cython.longlong, oldest=_Round, peer=Progress, confirmed=Numbers)
    cpdef confirm(self, BaseState raft)
    cdef _finish(self, BaseState raft, _Round done)
    @cython.locals(reply=Message, peer=Progress)
    cdef _answer(
        self, BaseState raft, str nid, long long incarnation, long long context, _Round done,
    )
    @cython.locals(loan=Borrower)
    cdef PublishedLease _borrowed(self, BaseState raft)
    cpdef ask_leader(self, BaseState raft)
    cdef _ask(self, BaseState raft, list asks, bint by_lease)
    @cython.locals(request=Message)
    cdef _request(self, BaseState raft, long long number, _Bundle bundle)
    @cython.locals(bundle=_Bundle)
    cpdef on_reply(self, Message message)
    cpdef expire(self, BaseState raft, long long before_tick)


@cython.locals(lease=PublishedLease)
cdef PublishedLease _published(
    long long commit, long long clock_ms, long long until_ms, bint is_sole, long long horizon_ms
)
@cython.locals(made=_Round)
cdef _Round _round(long long number, long long commit, long long clock_ms, list asks)
cdef long long _read_index(BaseState raft)
