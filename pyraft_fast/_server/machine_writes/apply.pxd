cimport cython

from pyraft_fast._commands.machine_call cimport source_of
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._store.results cimport LoggedResult
from pyraft_fast._native._entry cimport Header
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast._server.machine_writes.change_set cimport ChangeSet
from pyraft_fast._server.writes.sessions cimport Sessions

cdef Py_ssize_t SIGNATURE_AT


@cython.final
cdef class ResultApplier:
    cdef readonly Executor executor
    cdef readonly Sessions sessions
    cdef object _store, _find_errors, _on_skipped, _state, _parts, _entry_id
    cdef ChangeSet _change_set
    cdef bytes _packed_moments
    cdef dict _moments, _results, _errors
    cdef Py_ssize_t _stored_count, _expected_count

    cdef read_header(self, record, commands)
    cdef judge(self, header, Header head, once)
    cpdef bint is_valid(self, header, Header head) except -1
    cdef ChangeSet begin(self, header)
    cdef dict moments(self)
    cdef bint has_moments(self) except -1
    cdef bint has_result(self, position) except -1
    @cython.locals(result=LoggedResult, lacks_changes=bint, keeps_types=bint)
    cpdef answer(self, position, words, bint is_awaited)
    cdef end(self)
    cdef _encoded_results(self, header)
    cdef dict _own_errors(self, header)
