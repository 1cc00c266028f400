cimport cython

from pyraft_fast._consensus.publisher cimport Publisher
from pyraft_fast._consensus.transport.peers cimport PeerLinks
from pyraft_fast._consensus.transport.proposals cimport new_proposal
from pyraft_fast._native._mailbox cimport Mailbox
from pyraft_fast._raft.raft cimport Raft


@cython.final
cdef class BatchIntake:
    cdef Mailbox _mailbox
    cdef object _propose
    cdef long long _incarnation

    @cython.locals(mailbox=Mailbox)
    cpdef take(self)
    cdef _offer(self, long long start, long long number, long long count, payload)


@cython.final
cdef class NoteRelay:
    cdef Raft _raft
    cdef PeerLinks _links
    cdef Publisher _publisher
    cdef Mailbox _mailbox
    cdef object _serving, _wake_serving, _readiness

    @cython.locals(report=tuple)
    cpdef take(self)
    cdef _send(self, str nid, bytes note, awaited)
    @cython.locals(note=bytes)
    cpdef bint arrived(self, str nid, frame, double now) except -1
