# Memory that both processes of a node map: a control page followed by data. Included by _ring.pyx
# and _mailbox.pyx, which define the contents.

from cpython.exc cimport PyErr_SetFromErrno

cdef extern from "platform.h":
    int open_memory(const char* name)
    int seal_size(int fd)
    bint may_shrink(int fd)

cdef enum:
    CONTROL_BYTES = 4096


@cython.final
cdef class _Mapping:
    """The mapped memory. It is unmapped when the last reference and the last view are gone."""

    cdef unsigned char* base
    cdef size_t length

    def __cinit__(self, int fd, size_t length):
        cdef void* base = mmap(NULL, length, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)
        if base == MAP_FAILED:
            self.base = NULL
            raise OSError("the shared memory cannot be mapped")
        self.base = <unsigned char*> base
        self.length = length

    def __getbuffer__(self, Py_buffer* buffer, int flags):
        PyBuffer_FillInfo(
            buffer, self, self.base + CONTROL_BYTES, <Py_ssize_t> (self.length - CONTROL_BYTES),
            1, flags,
        )

    def __dealloc__(self):
        if self.base != NULL:
            munmap(self.base, self.length)


cdef int make_memory(str what, size_t length) except -1:
    """Create shared memory of `length` bytes that cannot shrink or grow. Raises OSError."""
    cdef bytes name = f"pyraft-fast {what}".encode()
    cdef int fd = open_memory(name)
    if fd < 0:
        PyErr_SetFromErrno(OSError)
    try:
        os.ftruncate(fd, length)
        if seal_size(fd) < 0:
            PyErr_SetFromErrno(OSError)
    except BaseException:
        os.close(fd)
        raise
    return fd


cdef _Mapping map_memory(str what, int given, int fd, size_t least):
    """Map `fd`, a duplicate of `given`.

    Raises InvariantError if it has fewer than `least` bytes of data, or could still shrink.
    """
    length = os.fstat(fd).st_size
    if may_shrink(fd) or length < CONTROL_BYTES + least:
        raise InvariantError(f"descriptor {given} is no {what}: {length} bytes, or not sealed")
    return _Mapping(fd, length)
