cimport cython

from pyraft_fast._native._entry cimport header
from pyraft_fast._native._wire cimport Entry
from pyraft_fast._raft.log cimport EntryLog

cdef long long CALM_TICKS, CROWD_MIN


@cython.final
cdef class Scheduler:
    cdef EntryLog _log
    cdef object _set_batch
    cdef long long _seen, _ticks_left

    @cython.locals(was_loaded=bint)
    cpdef tick(self, long long count)
    @cython.locals(last=cython.longlong, newest=Entry)
    cdef bint _sees_load(self)
