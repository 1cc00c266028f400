cdef class Executor:
    cdef readonly dict codes, remote_names
    cdef readonly set timer_writes, idle
    cdef public object timer_round, dry_run, run_read, watch_read

    cpdef remote_name(self, name)
    cpdef bint is_timer(self, words) except -1
    cpdef begin(self, list in_flight)
    cpdef tuple run(self, words, failure)
    cpdef tuple end(self)
    cpdef tuple apply(self, words, data, error, bint is_awaited)
    cpdef store(self, list deltas)
    cpdef answer(self, words, int kind, packed, error, bint is_awaited)
    cpdef value_of(self, int kind, packed, error, bint is_awaited)
