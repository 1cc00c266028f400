cdef class OpenBatch:
    cdef public long long code
    cdef public Py_ssize_t calls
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
