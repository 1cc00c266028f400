"""The C interface of _mailbox for other compiled modules."""

cimport cython
from libc.stdint cimport uint8_t, uint64_t

cdef extern from "mailbox_atomics.h":
    ctypedef struct short_note:
        uint64_t awaited
        uint8_t nid_bytes
        uint8_t note_bytes
        char* bytes

    ctypedef struct note_queue:
        uint64_t put
        uint64_t taken
        short_note* notes

    ctypedef struct mailbox_control:
        uint64_t magic
        uint64_t size
        uint64_t start
        uint64_t number
        uint64_t count
        uint64_t length
        note_queue outgoing
        note_queue incoming


@cython.final
cdef class Mailbox:
    cdef object _mapping
    cdef mailbox_control* _control
    cdef unsigned char* _data
    cdef uint64_t _size
    cdef int _fd
    # The producer's own copy of the batch size; it never reads the shared one.
    cdef uint64_t _count, _length
    cdef readonly uint64_t start, number, count  # of the batch that was taken last

    cpdef int put(self, uint64_t start, uint64_t number, uint64_t count, payload) except -1
    cpdef int add(self, uint64_t count, payload) except -1
    cpdef bint put_read(self, uint64_t request) except -1
    cpdef bytes take(self)
    cpdef uint64_t take_read(self) except? 0
    cpdef bint put_outgoing(self, str nid, bytes note, uint64_t awaited) except -1
    cpdef tuple take_outgoing(self)
    cpdef bint put_incoming(self, str nid, bytes note) except -1
    cpdef tuple take_incoming(self)
    cdef int _alive(self) except -1
    cdef int _append(self, uint64_t count, Py_buffer* view) except -1
