"""The C interface of _raw_text for other compiled modules."""

cimport cython

cdef enum:
    RAW_BYTES_MIN = 256  # a shorter word is quickly decoded, and takes little more memory as a str
    RAW_DEPTH_MAX = 6  # no reply has more containers around a raw text
    NO_DEPTH = -1  # in place of the depth at which a decoder leaves texts raw


@cython.final
@cython.no_gc
cdef class RawText:
    cdef object owner  # keeps `data` alive and unchanged
    cdef const char* data
    cdef readonly Py_ssize_t size
    cdef Py_ssize_t length  # of the str
    cdef int width  # bytes per character of the str; 0 until `measure` has set both
    cdef unsigned long long digest  # cached by _keyspace, or 0

    cdef void measure(self) noexcept
    cdef bint equals(self, str text) except -1


@cython.final
cdef class ValueFilter:
    cdef object find
    cdef dict known
    cdef long long transaction_target
    cdef str transaction_name

    cpdef apply(self, list words, Py_ssize_t start=*)
    cdef int raw_depth(self, long long target, object name) except -2
    cdef int apply_logged(self, long long target, list words) except -1


cdef RawText raw_text_in(object owner, const char* data, Py_ssize_t size)
cdef object long_word(const char* data, Py_ssize_t size)
cdef Py_ssize_t* raw_counter() noexcept
cpdef object decode_raw(object value)
