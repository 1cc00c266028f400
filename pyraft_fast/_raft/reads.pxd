cimport cython

from pyraft_fast._native._wire cimport Message
from pyraft_fast._raft.base cimport BaseState, compose
from pyraft_fast._raft.leases cimport LeaderLease
from pyraft_fast._raft.loans cimport Borrower, Lender
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.progress cimport Progress
from pyraft_fast._raft.work cimport ReadState

cdef object READ, READ_REPLY


@cython.final
cdef class _Round:
    cdef public long long number, commit, clock_ms
    cdef public list asks


@cython.final
cdef class _Bundle:
    cdef public long long tick
    cdef public list contexts


@cython.final
cdef class Reads:
    cdef public list waiting, by_lease, done, failed, postponed, rounds
    cdef public long long lease_wanted_until_tick, number, clock_ms
    cdef LeaderLease _lease
    cdef Lender _lender
    cdef Borrower _borrower
    cdef long long _unconfirmed_ms, _bundle_number
    cdef dict _bundles

    @cython.locals(log=EntryLog, allowed_ms=cython.longlong, index=cython.longlong)
    cdef long long _cap(self, BaseState raft, long long clock_ms)
    cpdef answer_by_lease(self, BaseState raft)
    @cython.locals(until_ms=cython.longlong, commit=cython.longlong, clock_ms=cython.longlong)
    cpdef by_lease_now(self, BaseState raft)
    @cython.locals(peer=Progress, clock_ms=cython.longlong, done=_Round, can_wait=bint)
    cpdef answer_voters(self, BaseState raft)
    @cython.locals(clock_ms=cython.longlong)
    cpdef bint begin_round(self, BaseState raft)
    @cython.locals(upto=cython.longlong, oldest=_Round, peer=Progress)
    cpdef confirm(self, BaseState raft)
    cdef _finish(self, BaseState raft, _Round done)
    @cython.locals(reply=Message, peer=Progress)
    cdef _answer(
        self, BaseState raft, str nid, long long incarnation, long long context, _Round done,
    )
    cpdef ask_leader(self, BaseState raft)
    @cython.locals(request=Message)
    cdef _ask(self, BaseState raft, list asks, bint by_lease)
    @cython.locals(bundle=_Bundle)
    cpdef on_reply(self, Message message)
    cpdef expire(self, long long before_tick)


cdef long long _read_index(BaseState raft)
