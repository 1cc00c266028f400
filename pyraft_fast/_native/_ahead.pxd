"""The C interface of _ahead for other compiled modules."""

from pyraft_fast._native._deadlines cimport DeadlineTable


cpdef Py_ssize_t warm_reads(
    data, list reads, Py_ssize_t start, DeadlineTable deadlines=*
) except -1
cpdef warm_entry(data, list commands, DeadlineTable deadlines=*)
