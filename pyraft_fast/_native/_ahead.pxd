"""The C interface of _ahead for other compiled modules."""

from pyraft_fast._native._deadlines cimport DeadlineTable
from pyraft_fast._native._queues cimport Queue


cpdef Py_ssize_t warm_reads(data, Queue reads, DeadlineTable deadlines=*) except -1
cpdef warm_entry(data, list commands, DeadlineTable deadlines=*)
