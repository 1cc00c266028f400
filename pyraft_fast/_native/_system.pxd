"""The C interface of _system for other compiled modules."""

cpdef long long monotonic_ns() noexcept
cpdef long long tick_ns() noexcept
cpdef Py_ssize_t send_some(int fd, bytearray out) except -1
