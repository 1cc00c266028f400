cimport cython


@cython.final
cdef class MachineCall(list):
    cdef readonly object source, traceparent


@cython.locals(call=MachineCall)
cpdef MachineCall machine_call(words, source, traceparent)
@cython.locals(call=MachineCall)
cpdef source_of(command)
@cython.locals(call=MachineCall)
cpdef trace_of(command)
@cython.locals(call=MachineCall)
cpdef with_words(command, words)
