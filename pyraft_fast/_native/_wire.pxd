"""The C interface of _wire for other compiled modules."""

cimport cython


@cython.final
cdef class Frame:
    cdef readonly int type
    cdef object known  # the header, if it is decoded already
    cdef bint is_decoded
    cdef object view  # what `body` shows, if it was given
    cdef bytearray buffer  # where the frame lies, if it was received ...
    cdef Py_ssize_t at  # ... and where in it the header begins
    cdef Py_ssize_t head_bytes
    cdef Py_ssize_t end


cdef class FrameReader:
    cdef public Py_ssize_t frame_bytes_max
    cdef bytearray buffer
    cdef Py_ssize_t start  # first byte not yet handed out
    cdef Py_ssize_t end  # first free byte

    cdef char* space(self, Py_ssize_t* room) except NULL
    cdef int ensure_space(self) except -1
    cpdef buffer_updated(self, Py_ssize_t count)
    cpdef Frame next_frame(self)


@cython.final
cdef class Entry:
    cdef readonly long long index, term, time_ms
    cdef readonly Py_ssize_t size
    cdef readonly bytes record
    cdef readonly unsigned char kind


@cython.final
cdef class HardState:
    cdef readonly long long term, commit
    cdef readonly str vote


@cython.final
cdef class Message:
    cdef public object kind, entries, membership
    cdef public str sender, to
    cdef public bint flag
    cdef public long long term, index, log_term, commit, hint, context, clock_ms
    cdef public long long incarnation, to_incarnation

    cpdef bint asks_for_loan(self) noexcept


cpdef Entry entry_of(bytes record)
cpdef HardState hard_state(long long term, str vote, long long commit)
cpdef list encode_message(Message message)
cpdef Message decode_message(str sender, long long incarnation, str to, Frame frame)
