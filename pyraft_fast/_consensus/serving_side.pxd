cimport cython

from pyraft_fast._consensus.transport.proposals cimport new_proposal
from pyraft_fast._native._mailbox cimport Mailbox


@cython.final
cdef class BatchIntake:
    cdef Mailbox _mailbox
    cdef object _propose
    cdef long long _incarnation

    @cython.locals(mailbox=Mailbox)
    cpdef take(self)
    cdef _offer(self, long long start, long long number, long long count, payload)
