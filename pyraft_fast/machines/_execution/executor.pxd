cimport cython

from pyraft_fast._commands.state.computed cimport Executor
from pyraft_fast._native._keyspace cimport get_untracked, storable
from pyraft_fast.machines._state.in_flight cimport InFlight
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.transaction cimport StoreView, MachineTransaction

cdef int ANSWER, SAME, ERROR, WAIT
cdef Py_ssize_t CLEARED_ITEMS_MIN

cdef object _pack_any(value)
cdef bint _is_small(answer) except -1
cdef object _pack_answer(answer)
cdef object _unpack_answer(packed)


cdef class MachineExecutor(Executor):
    cdef readonly dict writes, sole_parts
    cdef public object steps
    cdef MachineTransaction _transaction
    cdef InFlight _in_flight
    cdef object _find_part, _rng
    cdef long long _calls, _seeded
    cdef bint _watches_unknown, _has_met_unknown

    cpdef tuple end(self)
    @cython.locals(transaction=MachineTransaction, overlay=Overlay, deltas=list)
    cpdef tuple run(self, words, failure)
    @cython.locals(items=dict, logged=dict, moved=list)
    cdef list _delta(self, Overlay overlay, change)
    @cython.locals(view=StoreView, items=dict)
    cpdef store(self, list deltas)
