cimport cython

from pyraft_fast._raft.base cimport compose
from pyraft_fast._raft.state cimport RaftState


cpdef tick(RaftState raft)
@cython.locals(rest=cython.longlong, is_led=bint)
cpdef long long rest_ticks(RaftState raft)
cdef bint _is_alone(RaftState raft)
