cimport cython

from pyraft_fast._commands.data.once cimport Once
from pyraft_fast._commands.state.computed cimport Executor

cdef Py_ssize_t WRAPPED_AT


@cython.final
cdef class ChangeSet:
    cdef list _results
    cdef dict _sessions, _errors
    cdef Executor _executor
    cdef Once _once

    cpdef bint has_new_numbers(self, time_ms) except -1
    cpdef store(self, position)
    @cython.locals(is_wrapped=bint)
    cpdef tuple answer(self, position, list words)
