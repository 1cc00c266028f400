cimport cython

from pyraft_fast._native._entry cimport check_records, header, seal_group
from pyraft_fast._storage.segments cimport Positions
from pyraft_fast._storage.write_groups cimport encode_group


@cython.final
cdef class Piece:
    cdef public long long fd, offset
    cdef public bytes data


cdef class Wal:
    cdef public object _identity, _old
    cdef public Positions _positions
    cdef public list _files
    cdef public long long _start
    cdef public str _dead
    cdef str _folder
    cdef object _disk, _lock, _left, _spares, _state
    cdef long long _segment_bytes, _last_term, _fd, _sequence, _limit, _end, _durable, _sealed
    cdef bint _closed

    @cython.locals(
        end=cython.longlong, size=cython.longlong, first_index=cython.longlong,
        term=cython.longlong, group=bytes,
    )
    cpdef Piece stage(self, state, records, bint synced)
    cpdef landed(self, bint synced)
    cdef _check_alive(self)
    cdef _check(self, state, records)
    cdef bint _fits(self, long long size)
    cdef _encode(self, state, records)
    cdef _accept(
        self, state, long long size, long long first_index, long long last_term, list places,
    )
