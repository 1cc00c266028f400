cimport cython

from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._commands.state.results cimport LoggedResult
from pyraft_fast._native._entry cimport Header
from pyraft_fast._native._keyspace cimport get_untracked


cdef class Results:
    cdef readonly Executor executor
    cdef readonly dict own_errors
    cdef public object on_skipped
    cdef public bint stays_packed
    cdef object _store, _state, _parts, _id
    cdef dict _results, _errors
    cdef Py_ssize_t _changed, _changing

    cpdef bint fits(self, header, Header head) except -1
    cdef _data_of(self, header)
    @cython.locals(result=LoggedResult)
    cpdef answer(self, position, words, bint is_awaited)
