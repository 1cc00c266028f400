from pyraft_fast.serving.replica.timing cimport Tally


cdef class Row:
    cdef public str name
    cdef public object function
    cdef public Py_ssize_t least
    cdef public Py_ssize_t most
    cdef public dict failures
    cdef public Tally tally
    cdef public long long offset
    cdef public bint write
    cdef public bint read
    cdef public bint connection
    cdef public bint at_once
    cdef public object idle
    cdef public Py_ssize_t idle_score
    cdef public Py_ssize_t idle_rest
    cdef public object weigh
    cdef public Py_ssize_t weigh_least
    cdef public object grows
    cdef public object noted
    cdef public Row whole
    cdef public object waits_if
    cdef public bint refuses

    cpdef perform(self, subject, words)
