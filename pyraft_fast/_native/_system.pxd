"""The C interface of _system for other compiled modules."""

cimport cython
from libc.stdint cimport uint32_t, uint64_t

cpdef long long monotonic_ns() noexcept
cpdef long long tick_ns() noexcept
cpdef Py_ssize_t send_some(int fd, bytearray out) except -1


@cython.final
cdef class CallMark:
    cdef Py_buffer view
    cdef readonly object memory

    cpdef set(self, uint64_t serial, str command, uint32_t checksum, uint32_t limit_ms)
    cpdef clear(self)
    cpdef uint64_t term(self) noexcept


cpdef double alarm_seconds() noexcept
cpdef report_crashes(memory)
