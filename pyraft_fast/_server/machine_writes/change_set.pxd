cimport cython

from pyraft_fast._commands.data.once cimport Once
from pyraft_fast._commands.envelope cimport NumberedWrite, inner_command, is_wrapped
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._store.results cimport LoggedResult, read_result


@cython.final
cdef class ChangeSet:
    cdef list _results
    cdef dict _writes, _errors
    cdef Executor _executor
    cdef Once _once

    @cython.locals(write=NumberedWrite)
    cpdef bint has_new_numbers(self, time_ms) except -1
    @cython.locals(result=LoggedResult, write=NumberedWrite)
    cpdef store(self, position)
    @cython.locals(result=LoggedResult, write=NumberedWrite, has_envelope=bint, keeps_types=bint)
    cpdef tuple answer(self, position, list words)
