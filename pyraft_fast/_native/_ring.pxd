"""The C interface of _ring for other compiled modules."""

cimport cython
from libc.stdint cimport uint32_t, uint64_t

cdef extern from "ring_atomics.h":
    ctypedef struct ring_control:
        uint64_t magic
        uint32_t version
        uint64_t size
        uint64_t head
        uint64_t tail
        uint32_t reader_sleeps
        uint32_t writer_waits
        uint64_t turn
        uint64_t received


@cython.final
cdef class Ring:
    cdef object _mapping
    cdef object _view  # of the whole data area; slices of it keep the mapping alive
    cdef ring_control* _control
    cdef unsigned char* _data
    cdef uint64_t _size, _forks
    cdef int _fd, _pid
    # writing half
    cdef uint64_t _head, _tail_seen, _received
    cdef bint _waiting
    cdef object _partial  # the record that is partly published
    cdef Py_ssize_t _partial_bytes
    cdef Py_ssize_t _offset  # bytes of it that are published
    # reading half
    cdef uint64_t _tail, _head_seen
    cdef uint64_t _taken  # up to here frames were handed out
    cdef bytes _assembly  # fragments so far of a large record, with room for the largest
    cdef Py_ssize_t _assembled  # bytes of it
    cdef tuple _notice  # the last result of `posted`
    cdef uint64_t[3] _notice_words
    # statistics
    cdef uint64_t _published, _full_seen, _wakes, _records_taken, _space_wakes

    cpdef bint publish(self, record) except -1
    cpdef bint wake_needed(self) except -1
    cpdef post(self, uint64_t first, uint64_t second, uint64_t third)
    cpdef list take(self, Py_ssize_t bytes_max)
    cpdef bint release(self) except -1
    cpdef tuple posted(self)
    cpdef uint64_t received(self) except? 0
    cpdef bint sleep(self) except -1
    cdef int _alive(self) except -1
    cdef int _put_fragments(self, const unsigned char* data, Py_ssize_t length) except -1
    cdef int _put(self, uint32_t flags, const unsigned char* data, uint64_t length) except -1
    cdef void _put_header(self, uint64_t at, uint32_t length, uint32_t flags) noexcept
    cdef int _ensure_space(self, uint64_t need) except -1
    cdef int _load_tail(self) except -1
    cdef uint64_t _load_head(self) except? 0
    cdef int _take_frame(self, uint64_t head, list records) except -1
    cdef int _assemble(
        self, uint32_t flags, const unsigned char* data, Py_ssize_t length, list records
    ) except -1
    cdef void _poison(self) noexcept
