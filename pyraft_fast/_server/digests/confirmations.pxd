cimport cython

from pyraft_fast._server.digests.comparer cimport DigestComparer
from pyraft_fast._server.digests.held_replies cimport HeldReplies
from pyraft_fast._server.digests.running_digest cimport RunningDigest
from pyraft_fast._server.state cimport ReplicaState


@cython.final
cdef class Confirmations:
    cdef readonly HeldReplies holder
    cdef readonly dict requests
    cdef ReplicaState _state
    cdef RunningDigest _running_digest
    cdef DigestComparer _comparer
    cdef dict _standing, _heard_at, _absent
    cdef object _nid, _leader, _loop, _arm, _recorded_index
    cdef object _answered, _held_index, _asked_until
    cdef bint _has_testified

    cpdef release(self)
    cdef _ask(self, nids)
    cdef _send(self, nid, bytes note, awaited)
    cpdef receive(self, nid, report)
    @cython.locals(indexes=list, due=list)
    cpdef answer(self)
    cdef bytes _note(self, index, until)
    cpdef list excluded(self)
    cpdef end_tie(self)
