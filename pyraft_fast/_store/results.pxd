# C declarations with which Cython compiles results.py. That file documents these names.

cimport cython

from pyraft_fast._native._keyspace cimport storable

cdef int ANSWER, SAME, ERROR, WAIT
cdef object packb


@cython.final
cdef class StoreChange:
    cdef readonly object store_name, removed
    cdef readonly dict items, deadlines
    cdef readonly bint is_cleared


@cython.final
cdef class Result:
    cdef readonly bytes data
    cdef readonly list changes
    cdef readonly object answer
    cdef public bint is_error


@cython.final
cdef class LoggedResult:
    cdef readonly bint is_error, is_wait
    cdef readonly object packed
    cdef readonly list changes
    cdef readonly Py_ssize_t changed_before

    cpdef value(self)
    cpdef packed_answer(self)


@cython.locals(change=StoreChange)
cpdef StoreChange store_change(store_name, dict items, dict deadlines, removed)
cpdef list make_delta(StoreChange change, items, removed)
cpdef Result answer_result(answer, list changes, list deltas)
@cython.locals(result=Result)
cdef Result _result(list fields, list changes, answer)
cpdef bint is_small(answer) except -1
cdef _pack_answer(answer)
cdef _pack_any(value)
@cython.locals(result=Result)
cpdef bytes pack_results(dict results)
@cython.locals(result=Result, pieces=list)
cpdef bytes pack_change_set(count, dict results, numbers)
@cython.locals(kind=int, deltas=list, at=Py_ssize_t, result=LoggedResult, change=StoreChange)
cpdef LoggedResult read_result(list fields)
@cython.locals(result=LoggedResult)
cpdef dict unpack_results(data)
