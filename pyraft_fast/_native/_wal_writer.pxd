"""The C interface of _wal_writer for other compiled modules."""

from posix.types cimport off_t


cdef class WalWriter:
    cdef void* _thread  # a `wal_writer`
    cdef bytes _data  # keeps the bytes of the write under way

    cpdef write(
        self, int fd, bytes data, off_t offset, bint synced, bint is_same_file=*, bint is_quiet=*
    )
    cpdef bint listen(self) except -1
    cpdef write_here(self, int fd, bytes data, off_t offset, bint synced, bint is_same_file=*)
    cpdef long long take(self) except -1
