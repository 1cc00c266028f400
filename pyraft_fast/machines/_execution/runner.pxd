cimport cython

from pyraft_fast._commands.machine_call cimport source_of, trace_of
from pyraft_fast._commands.running_loop cimport set_loop
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast._commands.call_context cimport CallContext
from pyraft_fast.machines._state.transaction cimport MachineTransaction
from pyraft_fast.machines._values.value_type cimport ValueType

cdef object PROGRAM, MISSING, loop_or_none


cdef class CommandRunner:
    cdef public MachineTransaction transaction
    cdef public object machine
    cdef list bindings, field_bindings, implicit_bindings
    cdef public str name
    cdef public object function
    cdef public list kinds
    cdef public list readers
    cdef public object more
    cdef public ValueType form
    cdef public object answer, pinned_name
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
    cdef public Py_ssize_t parameter_count
    cdef public object default_check

    cdef bint check_version(self, name) except -1
    cdef argument(self, words, Py_ssize_t at)
    @cython.locals(context=CallContext, binding=list)
    cdef call(self, words)
    @cython.locals(total=Py_ssize_t, at=Py_ssize_t)
    cpdef _call(self, words)
    cpdef write(self, node, words)
    cdef _packed_answer(self, value)
    cdef _check_bindings(self, list bindings)
    @cython.locals(binding=list)
    cdef _check_implicit_bindings(self)
    cpdef dry_run(self, words)
    cpdef read(self, words)
    cdef _hand_over(self, ValueType form, list holder)
