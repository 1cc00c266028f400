"""The C interface of _ahead for other compiled modules."""

cpdef Py_ssize_t warm_reads(data, reads) except -1
cpdef warm_entry(data, list commands)
