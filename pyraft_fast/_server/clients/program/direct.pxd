cimport cython

from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.dispatch.rounds cimport ReadMode
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._commands.gate cimport Caller, Gate


cdef class DirectRead:
    cdef public BoundCommand command
    cdef public Py_ssize_t fines


cdef class DirectReads:
    cdef object _dispatch_table, _state
    cdef Front _front
    cdef object _host
    cdef Gate _gate
    cdef object _queue
    cdef Caller _caller
    cdef bint _is_possible
    cdef dict _reads
    cdef long long _table_version
    cdef long long _ended_ns
    cdef long long _burst_ns, _gave_way_ns
    cdef object _context
    cdef bint _must_repeat
    cdef public unsigned long thread

    @cython.locals(read_level=ReadMode, read=DirectRead)
    cpdef run(self, words, wanted)
    cdef DirectRead _find(self, name)
    cdef bint _admits(self, ReadMode read_level, DirectRead read, words) except -1
    @cython.locals(
        command=BoundCommand, began_ns=cython.longlong, ended_ns=cython.longlong, gives_way=bint
    )
    cdef _read(self, ReadMode read_level, DirectRead read, words)
    cdef _perform(self, BoundCommand command, words)
    cdef _count(self, ReadMode read_level, BoundCommand command, words, long long took_ns)
