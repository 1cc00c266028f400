"""The C interface of _quorum for other compiled modules."""

from pyraft_fast._native._queues cimport Numbers


cpdef long long commit_index(Numbers matches) except? -1
