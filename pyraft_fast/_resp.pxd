"""What other compiled modules use of _resp without a detour through Python."""

cimport cython


cdef class _Block:
    """Memory for received bytes; seen through the buffer protocol: its part from `free` on."""

    cdef char* data
    cdef Py_ssize_t room
    cdef Py_ssize_t free
    cdef int views

    cdef int grow(self, Py_ssize_t room) except -1


cdef class _Inbox:
    """The bytes that arrived, and what both kinds of parsers do with them."""

    cdef _Block block
    cdef char* data  # of the block
    cdef Py_ssize_t room
    cdef Py_ssize_t start
    cdef Py_ssize_t end
    cdef Py_ssize_t scanned  # bytes after `start` that hold no end of line
    cdef object window  # the view handed out last
    cdef Py_ssize_t window_at
    cdef bint busy  # the last read filled all the room there was
    cdef bint parsing  # pointers into the block are in use
    cdef Py_ssize_t line_bytes_max
    cdef readonly str failure  # text of the error, once there is one

    cpdef feed(self, data)
    cdef int make_room(self, Py_ssize_t size) except -1
    cdef int enter(self) except -1
    cdef void tidy(self) noexcept
    cdef int fail(self, str text) except -2
    cdef int read_length(self, str what, str too_big, long long* number) except -2
    cdef int read_line(self, str too_big, Py_ssize_t* length) except -2
    cdef list read_inline(self)


@cython.final
cdef class Parser(_Inbox):
    """Commands of one client, from the bytes that arrive."""

    cdef list words  # of the command being read
    cdef Py_ssize_t left  # words it still lacks
    cdef Py_ssize_t bulk  # bytes of the word being read, -1 before its head is read
    cdef Py_ssize_t taken  # bytes of the words announced so far
    cdef Py_ssize_t bulk_bytes_max
    cdef Py_ssize_t argc_max
    cdef Py_ssize_t command_bytes_max

    cpdef list take(self, Py_ssize_t count_max=*)
    cdef list read_command(self)
    cdef int begin_array(self) except -2
    cdef int begin_bulk(self, const char* p) except -2
    cdef int read_bulks(self) except -2


cpdef encode_into(bytearray out, object value, int proto=*, object source=*)
