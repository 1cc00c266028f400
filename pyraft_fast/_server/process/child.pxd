cdef class ConsensusChild:
    cdef readonly object take, sleep, lease, shortcut, _pipe
    cdef object _loop, _events, _child, _ring, _mailbox, _wake, _clear, _decoder, _backlog
    cdef unsigned long long _given_bytes, _proposed_bytes
    cdef bint _open

    cdef bint _is_added(self, added) except -1
    cdef _write(self, bytes head, body=*)
    cdef _try_send(self, parts)
