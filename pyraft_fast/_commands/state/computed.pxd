from pyraft_fast._commands.state.results cimport LoggedResult, Result


cdef class Executor:
    cdef readonly dict schema_checksums, secrets
    cdef readonly set timer_writes, idle
    cdef public object timer_round, dry_run, run_read, watch_read

    cpdef bint is_timer(self, words) except -1
    cpdef begin(self, list in_flight)
    cpdef Result run(self, words, failure)
    cpdef tuple end(self)
    cpdef apply(self, words, LoggedResult result)
    cpdef store(self, list changes)
    cpdef answer(self, words, LoggedResult result, error, bint is_awaited, bint stays_packed)
    cpdef value_of(self, LoggedResult result, error, bint is_awaited, bint stays_packed)
