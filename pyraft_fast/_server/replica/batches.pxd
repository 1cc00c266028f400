from pyraft_fast._server.replica.calls cimport CallTally


cdef class OpenBatch(CallTally):
    cdef public object commands
    cdef public list ops
    cdef public double born


cdef class SentBatch:
    cdef public long long code
    cdef public unsigned long long number
    cdef public Py_ssize_t count
    cdef public Py_ssize_t nbytes
    cdef public list ops
    cdef public double deadline
    cdef list _parts

    cdef add(self, Py_ssize_t count, bytes payload, list ops)
