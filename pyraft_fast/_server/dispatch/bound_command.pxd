cimport cython

from pyraft_fast._server.dispatch.command_stats cimport CommandStats
from pyraft_fast._commands.gate cimport GatedCommand


cdef class BoundCommand(GatedCommand):
    cdef public object function  # the simulator wraps it
    cdef readonly dict failures
    cdef readonly CommandStats stats
    cdef readonly long long target
    cdef readonly Py_ssize_t read_count
    cdef readonly bint connection, at_once, runs_program
    cdef readonly bint has_subcommands, has_price, is_machine, is_quick
    cdef readonly object noop
    cdef readonly object noop_if
    cdef readonly Py_ssize_t noop_words_min
    cdef readonly object estimate_reply
    cdef readonly Py_ssize_t estimate_words_min
    cdef readonly BoundCommand whole
    cdef readonly object waits_if
    cdef readonly object is_long
    cdef readonly object quick_if
    cdef readonly object find_inner
    cdef public Py_ssize_t noop_score
    cdef public Py_ssize_t noop_rest
    cdef public object digested

    cdef BoundCommand _like(self, function, words_min, words_max)
    @cython.locals(inner=BoundCommand)
    cpdef CommandStats stats_for(self, words)
    cpdef BoundCommand chosen_by(self, words)
    cpdef perform(self, subject, words)
