from pyraft_fast._hub cimport Receiver


cdef class Origin(Receiver):
    cdef public Py_ssize_t waiting
    cdef public object reads
    cdef public Py_ssize_t idle_writes
    cdef public double counts_from
    cdef public long long batch_serial
    cdef public Py_ssize_t rides
    cdef public object level
    cdef public bytearray out
    cdef public bint dirty
    cdef public bint writing_paused

    cdef take(self, value, source)
    cpdef bint may_read(self) except -1
