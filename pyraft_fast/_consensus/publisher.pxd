cimport cython

from pyraft_fast._native._entry cimport Header, header, seal
from pyraft_fast._native._queues cimport Queue
from pyraft_fast._native._ring cimport Ring
from pyraft_fast._native._wire cimport Entry
from pyraft_fast._raft.log cimport EntryLog

cdef int KIND_COMMANDS, KIND_READ
cdef long long LAZY_BYTES_MAX, READ_BYTES_MAX


@cython.final
cdef class Publisher:
    cdef public long long published
    cdef public str named
    cdef public bint has_waiters
    cdef public Ring ring
    cdef Queue _answers
    cdef object _wake, _later, _snapshot_place, _again, _blocked
    cdef long long _incarnation, _lazy_bytes, _awaited
    cdef bint _has_begun, _is_urgent, _is_late

    cpdef expect(self, long long index)
    cpdef add_read(self, long long context, long long index, long long clock_ms)
    cpdef pump(self, long long commit, EntryLog log)
    cdef _wake_reader(self)
    cdef _schedule_wake(self)
    @cython.locals(published=cython.longlong, entry=Entry)
    cdef _publish(self, long long commit, EntryLog log)
    @cython.locals(head=Header, took=bint)
    cdef bint _put(self, record)
    cdef bint _is_waited_for(self, Header head)
