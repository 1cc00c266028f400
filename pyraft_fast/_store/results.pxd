# C declarations with which Cython compiles results.py. That file documents these names.

cimport cython

from pyraft_fast._native._entry cimport untrack
from pyraft_fast._native._keyspace cimport storable
from pyraft_fast._native._msgpack cimport Writer, new_writer

cdef int ANSWER, SAME, ERROR, WAIT
cdef object packb, PackedAnswer


@cython.final
cdef class StoreChange:
    cdef readonly object store_name, removed
    cdef readonly dict items, deadlines
    cdef readonly bint is_cleared


cdef class LoggedResult:
    cdef readonly bint is_error, is_wait
    cdef readonly object packed
    cdef readonly list deltas
    cdef readonly Py_ssize_t changed_before

    cdef fill(self, int kind, packed, list deltas)
    cpdef value(self)
    cpdef packed_answer(self)


@cython.final
cdef class Result(LoggedResult):
    cdef readonly bytes data
    cdef readonly list changes
    cdef readonly object answer


@cython.locals(change=StoreChange)
cpdef StoreChange store_change(store_name, dict items, dict deadlines, removed)
@cython.locals(delta=StoreChange)
cpdef StoreChange clearing_change(StoreChange change, dict items)
cpdef Result answer_result(answer, list changes, list deltas)
@cython.locals(out=Writer, is_exact=bint, delta=StoreChange, change=StoreChange, result=Result)
cdef Result _result(int kind, answer, packed, list changes, list deltas)
@cython.locals(is_exact=bint)
cdef bint _put_delta(Writer out, StoreChange delta) except -1
@cython.locals(is_exact=bint)
cdef bint _put_items(Writer out, dict items) except -1
@cython.locals(text=str)
cdef bint _is_exact(value) except -1
cpdef bint is_small(answer) except -1
cdef _pack_answer(answer)
@cython.locals(result=Result)
cpdef bytes pack_results(list positions, list results)
@cython.locals(out=Writer, result=Result, fields=list)
cpdef bytes pack_change_set(list results, dict numbers)
@cython.locals(kind=int, deltas=list, at=Py_ssize_t, result=LoggedResult, delta=StoreChange)
cdef LoggedResult _read_result(list fields)
cpdef LoggedResult unpack_result(data)
@cython.locals(result=LoggedResult)
cpdef dict unpack_results(data)
@cython.locals(results=list)
cpdef tuple unpack_change_set(data)
