cimport cython

from pyraft_fast._native._mailbox cimport Mailbox
from pyraft_fast._native._ring cimport Ring

cdef int ADDED_WAKE, NOT_ADDED


cdef class ConsensusChild:
    cdef readonly object take, sleep, lease, shortcut, _pipe
    cdef object _loop, _events, _child, _wake, _clear, _on_records, _on_report, _decoder, _backlog
    cdef Ring _ring
    cdef Mailbox _mailbox
    cdef unsigned long long _given_bytes, _proposed_bytes
    cdef bint _open

    @cython.locals(may_pass=bint)
    cpdef bint propose(
        self, unsigned long long start, unsigned long long batch, Py_ssize_t count, bytes payload
    ) except -1
    cdef bint _is_added(self, int added) except -1
    cpdef bint is_behind(self) except -1
    cpdef read(self, unsigned long long context, bint by_lease)
    @cython.locals(report=tuple)
    cdef _take_reports(self)
    cdef _write(self, bytes head, body=*)
    cdef _try_send(self, parts)
