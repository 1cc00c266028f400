"""The C interface of _entry for other compiled modules."""

cpdef Py_ssize_t add_command(batch, words, long long offset) except -1
