cimport cython

from pyraft_fast._commands.state.computed cimport Executor

cdef object packb, crc32, write_mark, _pack_serial, _unpack_term, SERIAL_AT, TERM_AT


@cython.final
cdef class CallSupervisor:
    cdef public object watchdog, suspects, trials
    cdef object _host, _settings, _link, _system, _term, _reads, _mark, _serial
    cdef Executor _executor
    cdef dict _names
    cdef double _log_at, _alarm_seconds
    cdef long _pid
    cdef bint _is_forked

    cpdef bint is_outdated(self) except -1
    cpdef run(self, calls, Py_ssize_t place, failure, is_alone)
    cdef tuple _id_of(self, words)
    cdef _run_here(self, command, checksum, run, words, failure)
