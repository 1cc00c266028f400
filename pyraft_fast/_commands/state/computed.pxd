cdef class Computer:
    cdef readonly dict codes

    cpdef begin(self, list in_flight)
    cpdef tuple run(self, words, failure)
    cpdef tuple end(self)
    cpdef tuple apply(self, words, data, error, bint is_awaited)
