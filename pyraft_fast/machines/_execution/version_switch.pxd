cimport cython

from pyraft_fast._commands.machine_call cimport source_of
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.transaction cimport MachineTransaction

cdef object PROGRAM


@cython.final
cdef class VersionSwitch:
    cdef object _name, _lineage, _check_count, _catalog, _machine_name
    cdef object _active_entry, _runner
    cdef Py_ssize_t _active, _newest_version, _arguments_min
    cdef Executor _executor
    cdef MachineTransaction _transaction
    cdef dict _runners, _arguments_min_by_version

    cpdef find(self, words)
    cdef _follow_catalog(self, entry)
