cimport cython

from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._commands.state.results cimport (
    LoggedResult, Result, StoreChange, answer_result, is_small, make_delta
)
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.in_flight cimport InFlight
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport StoreView, MachineTransaction

cdef object Wait, copied

cdef list _short_delta(Overlay overlay, StoreChange change)
@cython.locals(patched=dict, is_patchable=bint)
cdef dict _with_patches(Overlay overlay, dict items)
cdef list _moved_names(Overlay overlay, StoreChange change)


cdef class MachineExecutor(Executor):
    cdef readonly dict writes, _sole_views
    cdef object _get_steps
    cdef MachineTransaction _transaction
    cdef InFlight _in_flight
    cdef object _find_view, _rng
    cdef long long _calls, _seeded
    cdef bint _watches_unknown, _has_met_unknown

    cpdef tuple end(self)
    @cython.locals(result=Result)
    cpdef Result run(self, words, failure)
    @cython.locals(transaction=MachineTransaction, change=StoreChange, deltas=list)
    cdef Result _compute(self, words, list changes)
    cpdef apply(self, words, LoggedResult result)
    @cython.locals(view=StoreView, change=StoreChange)
    cpdef store(self, list changes)
    cdef _store_through(self, StoreView view, StoreChange change)
    cpdef answer(self, words, LoggedResult result, error, bint is_awaited, bint keeps_types)
    cpdef value_of(self, LoggedResult result, error, bint is_awaited, bint keeps_types)
