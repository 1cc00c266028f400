cimport cython

from pyraft_fast._commands.envelope cimport (
    NumberedWrite, inner_command, inner_length, inner_name, read_envelope
)
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.protocol._answers cimport PackedAnswer, RawReply

cdef int HASHED_REPEATS, PACKED_REPEATS

cpdef _record(name, number, until_ms, sessions)
cdef bytes _encoded(value, command)


cdef class Once:
    cdef object _store, _databases, _sessions, _answers, _hashes, _execute, _agreement
    cdef object _numbers, _deadlines, _touch
    cdef dict _details, _known
    cdef Py_ssize_t _written

    cpdef now_ms(self)
    cpdef NumberedWrite parse(self, words)
    cdef bint _has_hashes(self) except -1
    cpdef run(self, context, words)
    cpdef admit(self, NumberedWrite write, words)
    cpdef record(self, NumberedWrite write, value, command=*)
    cdef bytes _stored_form(self, PackedAnswer answer)
    cpdef newest(self, name, time_ms)
    cpdef find(self, NumberedWrite write)
    cdef tuple _limits_of(self, word)
    @cython.locals(size=Py_ssize_t)
    cdef _keep(self, name, bytes answer)
