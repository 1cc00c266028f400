# C declarations with which Cython compiles computed.py. That file documents these classes.

cimport cython

from pyraft_fast._native._msgpack cimport Writer, new_writer
from pyraft_fast._store.results cimport LoggedResult, Result


cdef object packb


@cython.final
cdef class ResultHeader:
    cdef readonly bytes id, base, results, moments
    cdef readonly unsigned long long term, since_ms, until_ms, changing, parts, moment_us
    cdef readonly object batches

    @cython.locals(out=Writer, has_moments=bint)
    cpdef bytes encode(self)


cdef class CallGuard:
    cpdef run_remote_read(self, run, words)
    cpdef run_local_read(self, run, words)


cdef class Executor:
    cdef readonly dict schema_checksums, secrets
    cdef readonly set timer_writes, idle
    cdef readonly CallGuard guard

    cpdef bint is_timer(self, words) except -1
    cpdef begin(self, list in_flight)
    cpdef Result run(self, words, failure)
    cpdef tuple end(self)
    cpdef apply(self, words, LoggedResult result)
    cpdef store(self, list changes)
    cpdef answer(self, words, LoggedResult result, error, bint is_awaited, bint keeps_types)
    cpdef value_of(self, LoggedResult result, error, bint is_awaited, bint keeps_types)
