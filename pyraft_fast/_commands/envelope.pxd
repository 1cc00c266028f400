cimport cython

from pyraft_fast._commands.machine_call cimport with_words

cdef Py_ssize_t _SESSION_AT, _NUMBER_AT, _UNTIL_AT, _COMMAND_AT, _NAME_LENGTH
cdef str _KEEPS_TYPES
cdef object integer, positive


@cython.final
cdef class NumberedWrite:
    cdef readonly str session
    cdef readonly object number, until_ms, command_hash
    cdef readonly bint keeps_types

    cpdef list fields(self)


cpdef bint is_wrapped(words) except -1
cpdef inner_command(wrapped)
cpdef inner_name(wrapped)
cpdef Py_ssize_t inner_length(wrapped) except? -1
cpdef NumberedWrite read_envelope(wrapped, bint has_hashes)
cpdef session_of(wrapped)
