cimport cython

from pyraft_fast._commands.running_loop cimport set_loop
from pyraft_fast._store.computed cimport Executor
from pyraft_fast._store.results cimport LoggedResult, Result, StoreChange, answer_result, is_small
from pyraft_fast.machines._execution.deltas cimport short_deltas, store_delta, whole_delta
from pyraft_fast.machines._state.in_flight cimport InFlight
from pyraft_fast.machines._state.store_view cimport StoreView
from pyraft_fast.machines._state.transaction cimport MachineTransaction

cdef object Wait, copied, get_ident


cdef class MachineExecutor(Executor):
    cdef readonly dict writes, _sole_views
    cdef object _get_steps
    cdef MachineTransaction _transaction
    cdef InFlight _in_flight
    cdef object _find_view, _rng, _hidden_loop, _begin_write, _end_write
    cdef long long _calls, _seeded
    cdef bint _watches_unknown, _has_met_unknown

    cpdef tuple end(self)
    @cython.locals(result=Result)
    cpdef Result run(self, words, failure)
    @cython.locals(transaction=MachineTransaction, change=StoreChange)
    cdef Result _compute(self, words, list changes)
    cpdef apply(self, words, LoggedResult result)
    @cython.locals(view=StoreView, change=StoreChange)
    cpdef store(self, list changes)
    cpdef answer(self, words, LoggedResult result, error, bint is_awaited, bint keeps_types)
    cpdef value_of(self, LoggedResult result, error, bint is_awaited, bint keeps_types)
