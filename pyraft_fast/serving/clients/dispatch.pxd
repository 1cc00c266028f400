from pyraft_fast.serving.replica.execution cimport Execution


cdef class Stats:
    cdef public long long commands
    cdef public long long bytes_in
    cdef public long long bytes_out
    cdef public long long connections
    cdef public long long rejected
    cdef public object per_second
    cdef object _seen


cdef class Desk(Execution):
    cdef public object call_soon
    cdef public object flush_soon
    cdef public object rows
    cdef public dict monitors
    cdef public object slow_log
    cdef public list dirty
    cdef public bint lets_in
    cdef public object permit
    cdef public object permissions
    cdef public dict clients
    cdef public Py_ssize_t clients_max
    cdef public Py_ssize_t calls
    cdef public dict starved
    cdef public Stats stats
    cdef public object holder
    cdef public object refuses
    cdef public bint is_out
    cdef public bint is_full
    cdef object _stopped
    cdef bint _is_parting
    cdef double _patient_until
    cdef public bint alone
    cdef public object before_auth
    cdef public object clock
    cdef public object watching
    cdef object _ids
