"""The C interface of _streams, for the encoder of snapshots."""

cimport cython
from libc.stdint cimport uint32_t


@cython.final
cdef class EntryBlock:
    cdef unsigned char* data
    cdef uint32_t* ends  # where each entry ends in `data`
    cdef Py_ssize_t size  # in bytes
    cdef Py_ssize_t count  # of entries
    cdef Py_ssize_t values  # the msgpack values of all entries together


@cython.final
@cython.no_gc
cdef class StreamEntries:
    cdef readonly list blocks
    cdef list marked  # see `mark`
    cdef readonly Py_ssize_t size
