cimport cython

from pyraft_fast._server.dispatch.output cimport OutputStage
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.reads.queue cimport ReadQueue
from pyraft_fast._server.writes.propose cimport Proposer
from pyraft_fast._commands.gate cimport Gate


@cython.final
cdef class Stats:
    cdef public long long commands
    cdef public long long bytes_in
    cdef public long long bytes_out
    cdef public long long connections
    cdef public long long rejected
    cdef public long long evicted
    cdef public object per_second
    cdef object _seen

    cpdef count_commands(self, long long count)


cdef class Front:
    cdef public object loop
    cdef public object flush_soon
    cdef public object dispatch_table
    cdef public Reader reader
    cdef public ReadQueue read_queue
    cdef readonly OutputStage output
    cdef long long _last_heard
    cdef bint _is_alone, _sends_batch, _asks_round
    cdef public object host
    cdef public Gate gate
    cdef public Proposer proposer
    cdef public object retry_later
    cdef public object calls
    cdef public dict clients, processes
    cdef public Py_ssize_t clients_max
    cdef public object memory
    cdef public object limits
    cdef public Py_ssize_t subscriber_bytes_max
    cdef public object translate
    cdef readonly dict held
    cdef public dict monitors
    cdef public dict promised
    cdef public Stats stats
    cdef public object slow_log
    cdef public bint is_parting, is_cut_off
    cdef public object clock
    cdef public object _ids
    cdef public object members

    cdef begin_input(self, long long sender_id)
    cdef end_input(self)
