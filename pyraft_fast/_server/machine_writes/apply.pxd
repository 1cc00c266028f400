cimport cython

from pyraft_fast._commands.data.once cimport Once
from pyraft_fast._commands.envelope cimport NumberedWrite, inner_command, is_wrapped
from pyraft_fast._commands.machine_call cimport source_of
from pyraft_fast._store.computed cimport Executor, ResultHeader
from pyraft_fast._store.results cimport LoggedResult, unpack_change_set
from pyraft_fast._native._entry cimport Header
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast._server.writes.sessions cimport Sessions

cdef Py_ssize_t SIGNATURE_AT
cdef object ID, SYSTEM_TARGET


@cython.final
cdef class ChangeSet:
    cdef readonly ResultHeader header
    cdef readonly list results, commands
    cdef readonly dict writes, errors


cdef class OwnEntries:
    cdef ChangeSet change_set_of(self, record)
    cdef dict errors_of(self, bytes entry_id)


@cython.final
cdef class ResultApplier:
    cdef readonly Executor executor
    cdef readonly Sessions sessions
    cdef OwnEntries _own
    cdef object _store, _on_skipped, _state, _parts, _entry_id
    cdef ChangeSet _change_set
    cdef bytes _packed_moments
    cdef dict _moments, _results, _errors
    cdef Py_ssize_t _stored_count, _expected_count

    cpdef bytes state_id(self)
    cdef ResultHeader read_header(self, record, commands)
    @cython.locals(change_set=ChangeSet, write=NumberedWrite)
    cdef judge(self, ResultHeader header, Header head, Once once)
    @cython.locals(writes=dict, numbers=dict)
    cdef ChangeSet _read_change_set(self, ResultHeader header)
    cpdef bint is_valid(self, ResultHeader header, Header head) except -1
    cdef ChangeSet begin(self, ResultHeader header)
    cdef dict moments(self)
    cdef bint has_moments(self) except -1
    cdef end(self)
    cdef _encoded_results(self, ResultHeader header)
    @cython.locals(result=LoggedResult, write=NumberedWrite)
    cdef store(self, ChangeSet change_set, Py_ssize_t position, Once once)
    @cython.locals(result=LoggedResult, write=NumberedWrite, has_envelope=bint, keeps_types=bint)
    cdef tuple store_and_answer(self, ChangeSet change_set, Py_ssize_t position, words, Once once)
    cdef bint has_result(self, position) except -1
    @cython.locals(result=LoggedResult, lacks_changes=bint, keeps_types=bint)
    cpdef answer(self, position, words, bint is_awaited)
