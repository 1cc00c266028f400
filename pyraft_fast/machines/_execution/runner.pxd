cimport cython

from pyraft_fast._commands.machine_call cimport source_of, trace_of
from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.transaction cimport MachineTransaction
from pyraft_fast.machines._values.value_type cimport ValueType

cdef object PROGRAM, MISSING, loop_or_none, set_loop, new_context, setcontext


cdef class MissingDefaultCheck:
    cdef list forms
    cdef ValueType more

    @cython.locals(form=ValueType, count=Py_ssize_t, at=Py_ssize_t)
    cpdef bint finds(self, words) except -1


cdef class CommandRun:
    cdef public MachineTransaction transaction
    cdef public object machine
    cdef list bindings, fields
    cdef public str name
    cdef public object function
    cdef public list kinds
    cdef public list readers
    cdef public object more
    cdef public ValueType form
    cdef public object answer, own_name
    cdef object _call_in_context
    cdef bint _needs_loop
    cdef public object wait
    cdef public bint may_wait
    cdef public object admit
    cdef public str machine_name
    cdef public object catalog
    cdef public object admitted_entry
    cdef public object admitted_name
    cdef public bint is_typed, is_tentative, has_met_unknown
    cdef public Py_ssize_t count
    cdef public MissingDefaultCheck screen

    cdef bint enter(self, name) except -1
    cdef value(self, words, Py_ssize_t at)
    cdef call(self, words)
    @cython.locals(total=Py_ssize_t, at=Py_ssize_t)
    cpdef _call(self, words)
    cpdef write(self, node, words)
    cdef _packed(self, value)
    cdef _check_bindings(self, list bindings)
    cpdef dry_run(self, words)
    cpdef read(self, words)
    cdef _hand_over(self, ValueType form, list holder)


@cython.final
cdef class VersionSwitch:
    cdef object _name, _lineage, _check_count, _catalog, _machine_name
    cdef object _active_entry, _run
    cdef Py_ssize_t _active, _newest_version, _arguments_min
    cdef Executor _executor
    cdef MachineTransaction _transaction
    cdef dict _runs, _arguments_min_by_version

    cpdef find(self, words)
    cdef _follow_catalog(self, entry)
