cdef class CallTally:
    cdef public long long code
    cdef public Py_ssize_t calls
    cdef public bint has_watched_call, changes_meaning

    cdef clear_tally(self)
    cdef tally(self, offset, words, dict codes, dict found, position)
    cdef _count(self, long long code, words, once, dict found, position)
