from pyraft_fast.serving.replica.timing cimport Tally
from pyraft_fast.worker.gate cimport Signature


cdef class Row(Signature):
    cdef public object function
    cdef public dict failures
    cdef public Tally tally
    cdef public long long offset
    cdef public Py_ssize_t read_count
    cdef public bint connection
    cdef public bint at_once
    cdef public bint is_built_in
    cdef public object idle
    cdef public object idle_if
    cdef public Py_ssize_t idle_least
    cdef public Py_ssize_t idle_score
    cdef public Py_ssize_t idle_rest
    cdef public object weigh
    cdef public Py_ssize_t weigh_least
    cdef public object noted
    cdef public Row whole
    cdef public object waits_if
    cdef public object is_long

    cpdef Row chosen_by(self, words)
    cpdef perform(self, subject, words)
