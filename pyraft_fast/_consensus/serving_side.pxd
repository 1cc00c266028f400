cimport cython

from pyraft_fast._consensus.transport.proposals cimport Proposal


@cython.final
cdef class BatchIntake:
    cdef object _mailbox, _propose
    cdef long long _incarnation

    @cython.locals(count=cython.longlong)
    cpdef take(self)
    cdef _offer(self, long long start, long long number, long long count, payload)
