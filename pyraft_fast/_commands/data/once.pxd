cimport cython

cpdef _record(name, number, until_ms, sessions)
cdef bytes _encoded(value)


cdef class Once:
    cdef object _store, _databases, _sessions, _answers, _execute, _agreement
    cdef dict _details, _known
    cdef Py_ssize_t _written

    cpdef now_ms(self)
    cpdef run(self, context, words)
    cpdef admit(self, words)
    cpdef record(self, name, number, until_ms, value)
    cpdef newest(self, name, time_ms)
    cpdef find(self, name, number, until_ms)
    cdef tuple _limits_of(self, word)
    @cython.locals(size=Py_ssize_t)
    cdef _keep(self, name, bytes answer)
