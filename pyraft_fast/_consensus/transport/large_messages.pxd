cimport cython

from pyraft_fast._consensus.transport.peers cimport PeerLinks
from pyraft_fast._raft.progress cimport Progress
from pyraft_fast._raft.raft cimport Raft


@cython.final
cdef class Transfers:
    cdef Raft _raft
    cdef PeerLinks _links
    cdef dict _seen

    @cython.locals(peer=Progress, queued=cython.longlong, moved=cython.longlong)
    cpdef tick(self)
