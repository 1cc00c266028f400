cimport cython

from pyraft_fast._native._queues cimport Numbers
from pyraft_fast._native._quorum cimport commit_index
from pyraft_fast._server.digests.running_digest cimport RunningDigest


cdef _report(mode, index, list sums, list flat, excluded, until)


@cython.final
cdef class PeerDigests:
    cdef readonly str mode
    cdef readonly object agreed, differs
    cdef readonly tuple vouched
    cdef readonly dict early, bases
    cdef readonly list waiting

    cdef tuple same_sums(self, tuple mine, tuple theirs, bint every)


@cython.final
cdef class DigestComparer:
    cdef readonly list voters, modes
    cdef readonly bint waits, is_asked_for_all
    cdef readonly dict _peers
    cdef RunningDigest _running_digest
    cdef dict _incarnations
    cdef object _nid, _floor, _settled
    cdef long long _agreements

    @cython.locals(peer=PeerDigests)
    cpdef forget(self)
    @cython.locals(peer=PeerDigests)
    cdef _update_flags(self)
    @cython.locals(peer=PeerDigests)
    cpdef receive(self, nid, report)
    @cython.locals(peer=PeerDigests)
    cpdef applied(self)
    cdef _compare(self, PeerDigests peer, index, digest)
    cdef _compare_sums(self, PeerDigests peer, report)
    @cython.locals(peer=PeerDigests, indexes=Numbers)
    cpdef confirmed(self)
