cimport cython

from pyraft_fast._native._routing cimport Route


cdef class GatedCommand:
    cdef readonly object spec
    cdef readonly str name
    cdef readonly Py_ssize_t words_min
    cdef readonly Py_ssize_t words_max
    cdef readonly bint write
    cdef readonly bint read
    cdef readonly bint is_internal
    cdef readonly object refusal
    cdef readonly object grows
    cdef readonly object unwrap
    cdef readonly object prepare
    cdef readonly Route route


cdef class Caller:
    cdef public double wait_seconds
    cdef public bint is_nested
    cdef public bint is_client
    cdef public bint is_table_client
    cdef public bint is_authenticated
    cdef public bint is_restricted
    cdef public bint is_queueing
    cdef public bint is_resuming
    cdef public bint reads_locally
    cdef public double deadline
    cdef public double waits_since

    cdef begin_queueing(self)
    cdef end_queueing(self)


cdef class Gate:
    cdef public object clock
    cdef public object startup
    cdef public object router
    cdef public object scope
    cdef public set keyless
    cdef public dict script_routes
    cdef public object closed
    cdef public bint loading
    cdef public bint is_full
    cdef public bint is_making_room
    cdef public bint is_eviction_late
    cdef public double paused_until
    cdef public bint pauses_all, holds_handlers

    @cython.locals(route=Route, is_served=bint)
    cpdef admit(self, Caller caller, GatedCommand command, words)
    cdef _check_permission(self, Caller caller, GatedCommand command, words)
    cdef _check_availability(self, Caller caller, GatedCommand command, words)
    cdef _check_memory_and_arguments(self, Caller caller, GatedCommand command, words)
    @cython.locals(command=GatedCommand)
    cdef _admit_wrapped(self, Caller caller, GatedCommand wrapper, words)
    cpdef unavailable(self)
