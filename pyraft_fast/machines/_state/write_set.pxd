from pyraft_fast.machines._state.overlay cimport Overlay


cdef class WriteSet:
    cdef public str store_name
    cdef public object store, machine_key
    cdef public list watchers
    cdef public long long edits
    cdef public bint is_used
    cdef public Overlay overlay
    cdef public dict held, changes, deadlines
    cdef public set assigned_names, removed, unstated_expiries, read_names, fetched_ids
    cdef public object own_changes, key_order

    cpdef forget(self)
    cdef set touched_names(self)
    cdef bint has_touched(self, name) except -1
    cdef set held_names(self)
    cdef bint holds(self, name) except -1
    cdef held_value(self, name)
    cdef encoded_change(self, name)
    cdef bint is_deleted(self, name) except -1
    cdef bint is_listed_as_fetched(self, value) except -1
    cpdef settle(self)
    cpdef capture(self, list captured)
    cpdef store_directly(self, store)
    cpdef list_as_fetched(self, str name)
