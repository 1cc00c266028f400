"""The C interface of _entry for other compiled modules."""

cimport cython
from libc.stdint cimport uint8_t, uint32_t

ctypedef unsigned long long u64


@cython.final
cdef class Header:
    cdef readonly uint32_t length, crc
    cdef readonly u64 index, term, time_ms, incarnation, start, batch
    cdef readonly uint32_t count
    cdef readonly uint8_t kind


cpdef Header header(buffer, Py_ssize_t offset=*)
cpdef bytes seal(
    uint8_t kind, u64 index, u64 term, u64 time_ms, u64 incarnation, u64 start, u64 batch,
    uint32_t count, payload,
)
cpdef u64 check_records(list records, u64 last, u64 commit) except? 0
cpdef bytes seal_group(
    list records, u64 incarnation, u64 sequence, u64 offset, u64 start, u64 durable_offset,
    u64 term, str vote, u64 commit,
)
cpdef Py_ssize_t add_command(batch, words, long long target) except -1
cpdef list decode_commands(bytes payload, Py_ssize_t count)
cpdef bint has_payload(record, bytes payload) except -1
cpdef uint32_t arguments_crc(words) except? 0
cpdef int untrack(container) except -1
