cimport cython

from pyraft_fast._native._system cimport monotonic_ns
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.command_stats cimport Times

cdef Bounds bounds
cdef Py_ssize_t TIMED_ONE_IN


@cython.final
cdef class FlowControl:
    cdef object _time, _resume
    cdef public Py_ssize_t sent_max, unsent_max, bytes_max, sent_bytes, unsent_bytes
    cdef public bint is_full
    cdef public Times commits
    cdef long long _credit_bytes, _timed_sent_ns
    cdef unsigned long long _timed_number
    cdef double _credit_at, _timed_born, _round_trip_seconds
    cdef bint _has_round_trip

    cdef void note_queued(self, Py_ssize_t nbytes) noexcept
    cdef void note_dequeued(self, Py_ssize_t nbytes) noexcept
    cdef void note_grown(self, Py_ssize_t nbytes) noexcept
    cdef void note_retired(self, Py_ssize_t nbytes) noexcept
    cdef bint has_room(self, Py_ssize_t sent_count, Py_ssize_t nbytes) except -1
    cdef bint _fits_window(self, long long nbytes) except -1
    cdef void widen(self, Py_ssize_t nbytes) noexcept
    cpdef double period_seconds(self)
    cdef void check_full(self, Py_ssize_t unsent_count) noexcept
    cdef relieve(self, Py_ssize_t unsent_count)
    cdef note_sent(self, unsigned long long number, Py_ssize_t nbytes, double born)
    @cython.locals(seconds=double, quickest=double)
    cdef note_applied(self, unsigned long long number)
