"""The C interface of _resp for other compiled modules."""

cimport cython


cdef class _Block:
    """Memory for received bytes. The buffer protocol exposes the part from `free` on."""

    cdef char* data
    cdef Py_ssize_t capacity
    cdef Py_ssize_t free
    cdef int views

    cdef int grow(self, Py_ssize_t capacity) except -1


cdef class _Inbox:
    """The input buffer and the code that both parsers share."""

    cdef _Block block
    cdef char* data  # of the block
    cdef Py_ssize_t capacity
    cdef Py_ssize_t start
    cdef Py_ssize_t end
    cdef Py_ssize_t scanned  # bytes after `start` already searched for a line end
    cdef object window  # the view handed out last
    cdef Py_ssize_t window_at
    cdef bint busy  # the last read filled the buffer
    cdef bint parsing  # pointers into the block are in use
    cdef Py_ssize_t line_bytes_max
    cdef readonly str failure  # text of the error, once there is one

    cpdef feed(self, data)
    cdef int ensure_space(self, Py_ssize_t size) except -1
    cdef int enter(self) except -1
    cdef void tidy(self) noexcept
    cdef int fail(self, str text) except -2
    cdef int read_length(self, str what, str too_big, long long* number) except -2
    cdef int read_line(self, str too_big, Py_ssize_t* length) except -2
    cdef list read_inline(self)


@cython.final
cdef class Parser(_Inbox):
    """Parses one client's commands incrementally."""

    cdef list words  # the current command so far
    cdef Py_ssize_t left  # words still to be read
    cdef Py_ssize_t bulk  # length of the current word, or -1 before its header
    cdef Py_ssize_t taken  # bytes of the words announced so far
    cdef Py_ssize_t bulk_bytes_max
    cdef Py_ssize_t argc_max
    cdef Py_ssize_t command_bytes_max
    cdef object value_filter  # a `ValueFilter`, or None
    cdef bint has_raw  # among `words`
    cdef readonly long long refused_bytes  # length of the word that exceeded a limit, or 0

    cpdef list take(self, Py_ssize_t count_max=*)
    cpdef list take_one(self)
    cdef list read_command(self)
    cdef int begin_array(self) except -2
    cdef int begin_bulk(self, const char* p) except -2
    cdef int read_bulks(self) except -2


@cython.final
cdef class EncodedReply:
    cdef bytearray data


cpdef EncodedReply encoded_reply(bytearray data)
cpdef bytes drain(bytearray out)
cpdef begin_array(bytearray out, Py_ssize_t count)
cpdef encode_into(bytearray out, object value, int proto=*, object source=*)
