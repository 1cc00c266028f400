cimport cython

from pyraft_fast._commands.state.results cimport Result
from pyraft_fast._server.machine_writes.routing cimport BatchedCall, CallTally


@cython.final
cdef class Progress:
    cdef readonly list positions, words, onces
    cdef dict results, errors, sessions
    cdef Py_ssize_t done, batch_at, results_bytes
    cdef bint is_held
    cdef readonly object term
    cdef object now_ms, since_ms, until_ms
    cdef double began

    @cython.locals(call=BatchedCall)
    cdef add(self, dict calls)
    cdef limit(self, until_ms)
    cdef bytes encode(self, bint is_change_set)


@cython.final
cdef class Staged(CallTally):
    cdef public object batch, base, header, entry, took_ms, early_ms, callers_until_ms, newer_nid
    cdef readonly str phase
    cdef public tuple key, session
    cdef public list batches, keys, parts, changes
    cdef public dict numbers
    cdef public Py_ssize_t misses, parts_sent, change_bytes, payload_bytes
    cdef public bint is_change_set, is_repeated, is_barrier, skips_timers
    cdef public Progress progress

    cpdef enter(self, str phase)
    @cython.locals(progress=Progress)
    cdef add_result(self, position, Result result)
    cdef join(self, Staged other)
    @cython.locals(staged=Staged)
    cpdef list anew(self)
    cdef list places(self)
    @cython.locals(pieces=list)
    cdef entry_with(self, header)
