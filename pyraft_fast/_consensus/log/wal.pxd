cimport cython

from pyraft_fast._native._entry cimport check_records, header, seal_group
from pyraft_fast._native._wire cimport HardState
from pyraft_fast._storage.segments cimport Positions
from pyraft_fast._storage.write_groups cimport padded

cdef long long _TRAILER_BYTES


cdef class Wal:
    cdef Py_ssize_t _segment_groups
    cdef public object _identity, _old
    cdef public Positions _positions
    cdef public list _files
    cdef public long long _start, fd, end
    cdef public str _dead
    cdef readonly str ending
    cdef str _folder
    cdef object _disk, _lock, _left, _spares
    cdef HardState _state
    cdef unsigned long long _incarnation
    cdef long long _segment_bytes, _last_term, _sequence, _limit, _durable, _sealed
    cdef bint _closed

    @cython.locals(size=cython.longlong, first_index=cython.longlong, group=bytes, record=bytes)
    cpdef bytes stage(self, HardState state, list records, bint synced)
    cpdef mark_written(self, bint synced)
    cdef _check_alive(self)
    cdef long long _check(self, HardState state, list records)
    cdef bint _fits(self, long long size)
    cdef bytes _encode(self, HardState state, list records)
    @cython.locals(offset=cython.longlong, record=bytes)
    cdef _accept(self, HardState state, list records, long long index, long long size)
