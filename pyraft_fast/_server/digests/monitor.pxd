cimport cython

from pyraft_fast._server.digests.comparer cimport DigestComparer
from pyraft_fast._server.digests.confirmations cimport Confirmations
from pyraft_fast._server.digests.running_digest cimport RunningDigest
from pyraft_fast._server.state cimport ReplicaState


@cython.final
cdef class DivergenceMonitor:
    cdef readonly RunningDigest running_digest
    cdef readonly DigestComparer comparer
    cdef readonly Confirmations confirmations
    cdef readonly object search, peers, holder
    cdef readonly bint is_undecided
    cdef ReplicaState _state
    cdef object _on_difference, _on_wrong, _on_hold_changed, _host, _loop, _link, _folder, _disk
    cdef object _compared_index, _awaited
    cdef set _warned
    cdef double _reported_at
    cdef bint _will_report, _has_dropped

    cdef bint _is_due(self) except -1
    cdef _changed(self)
    cdef _release_if_confirmed(self)
