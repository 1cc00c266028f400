cimport cython

from pyraft_fast._commands.envelope cimport inner_command, is_wrapped


@cython.final
cdef class BatchedCall:
    cdef public object words, wrapped


@cython.locals(call=BatchedCall)
cdef BatchedCall _batched_call(words, wrapped)


cdef class CallTally:
    cdef public long long code
    cdef public Py_ssize_t calls
    cdef public bint has_watched_call, changes_meaning

    cdef clear_tally(self)
    cdef tally(self, long long target, words, dict codes, dict calls, position)
    cdef _count(self, long long code, words, wrapped, dict calls, position)
