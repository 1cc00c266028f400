cimport cython

from pyraft_fast._native._routing cimport Route


cdef class Signature:
    cdef public object spec
    cdef public str name
    cdef public Py_ssize_t least
    cdef public Py_ssize_t most
    cdef public bint write
    cdef public bint read
    cdef public bint needs_data
    cdef public bint before_auth
    cdef public bint is_internal
    cdef public bint runs_program
    cdef public object refusal
    cdef public object grows
    cdef public object unwrap
    cdef public object prepare
    cdef public object prepare_if
    cdef public Route route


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
    cpdef admit(self, Caller caller, Signature command, words)
    cdef _check_permission(self, Caller caller, Signature command, words)
    cdef _check_availability(self, Caller caller, Signature command, words)
    cdef _check_memory_and_arguments(self, Caller caller, Signature command, words)
    @cython.locals(command=Signature)
    cdef _admit_wrapped(self, Caller caller, Signature wrapper, words)
    cpdef unavailable(self)
