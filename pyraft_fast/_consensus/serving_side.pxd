cimport cython

from pyraft_fast._consensus.transport.proposals cimport Proposal


@cython.final
cdef class BatchIntake:
    cdef object _take, _propose
    cdef object _incarnation

    cpdef take(self)
    cdef _offer(self, start, number, count, payload)
