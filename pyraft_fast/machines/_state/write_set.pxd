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
    cpdef settle(self)
    cpdef capture(self, list captured)
    cpdef store_directly(self, store)
    cpdef list_as_fetched(self, str name)
