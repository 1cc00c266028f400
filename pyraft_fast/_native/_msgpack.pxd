"""The C interface of _msgpack for other compiled modules."""

cimport cython


@cython.final
@cython.no_gc
cdef class Writer:
    cdef object encode
    cdef bint is_plain
    cdef unsigned char *data
    cdef Py_ssize_t size, capacity

    cpdef int put(self, data) except -1
    cpdef int put_encoded(self, bytes encoded) except -1
    cpdef int begin_array(self, Py_ssize_t count) except -1
    cpdef int begin_map(self, Py_ssize_t count) except -1
    cpdef bytes finish(self)
    cpdef int put_number(self, unsigned long long number) except -1


@cython.final
@cython.no_gc
cdef class Reader:
    cdef object decode
    cdef bytes encoded
    cdef const unsigned char *data
    cdef Py_ssize_t size
    cdef readonly Py_ssize_t position

    cpdef take(self)
    cpdef bint take_if(self, bytes encoded) noexcept
    cpdef Py_ssize_t begin_array(self) noexcept
    cpdef Py_ssize_t begin_map(self) noexcept
    cpdef int rewind(self, Py_ssize_t position) except -1
    cpdef int finish(self) except -1


cpdef Writer new_writer(encode, bint is_plain)
cpdef Reader new_reader(bytes encoded, decode)
cpdef bytes pick(bytes encoded, tuple keys)
cpdef bint is_decimal(str text) noexcept
