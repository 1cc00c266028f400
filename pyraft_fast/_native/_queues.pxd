"""The C interface of _queues for other compiled modules."""

cimport cython


@cython.final
cdef class Numbers:
    cdef readonly Py_ssize_t size
    cdef Py_ssize_t capacity
    cdef long long* items

    cpdef append(self, long long number)
    cpdef long long at(self, Py_ssize_t place) except? -1
    cpdef put(self, Py_ssize_t place, long long number)
    cpdef drop(self, Py_ssize_t count)
    cpdef keep(self, Py_ssize_t count)
    cpdef Py_ssize_t count_up_to(self, long long number) noexcept
    cdef int reserve(self, Py_ssize_t capacity) except -1


@cython.final
cdef class Queue:
    cdef readonly Py_ssize_t size
    cdef Py_ssize_t start
    cdef list slots

    cpdef append(self, item)
    cpdef at(self, Py_ssize_t place)
    cpdef popleft(self)
    cpdef clear(self)
