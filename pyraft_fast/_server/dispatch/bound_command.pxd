cimport cython

from pyraft_fast._server.dispatch.command_stats cimport CommandStats
from pyraft_fast._commands.gate cimport Signature


cdef class BoundCommand(Signature):
    cdef public object function
    cdef public dict failures
    cdef public CommandStats stats
    cdef public long long target
    cdef public Py_ssize_t read_count
    cdef public bint connection
    cdef public bint at_once
    cdef public bint is_built_in
    cdef public object noop
    cdef public object noop_if
    cdef public Py_ssize_t noop_least
    cdef public Py_ssize_t noop_score
    cdef public Py_ssize_t noop_rest
    cdef public object estimate_reply
    cdef public Py_ssize_t estimate_least
    cdef public object digested
    cdef public BoundCommand whole
    cdef public object waits_if
    cdef public object is_long
    cdef public object quick_if
    cdef public object find_inner
    cdef readonly bint has_subcommands, has_price, is_machine, is_quick

    @cython.locals(inner=BoundCommand)
    cpdef CommandStats stats_for(self, words)
    cpdef BoundCommand chosen_by(self, words)
    cpdef perform(self, subject, words)
