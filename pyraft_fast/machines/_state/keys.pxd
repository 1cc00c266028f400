cimport cython

from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._state.store_view cimport StoreView
from pyraft_fast.machines._values.value_type cimport ValueType

cdef object encode_json


cdef class KeyedView(StoreView):
    cdef public ValueType key_form
    cdef public bint has_str_keys, may_change_keys
    cdef public object spellings
    cdef readonly tuple plain_parts
    cdef object _decode_key
    cdef str _plain_name

    cpdef str name_of(self, key)
    @cython.locals(key_form=ValueType)
    cdef str _name_of(self, key)
    @cython.locals(at=Py_ssize_t)
    cdef bint _is_plain_tuple(self, key) except -1
    @cython.locals(encoded=bytes)
    cdef str _name_of_plain(self, key)
    cpdef str find_name(self, key)
    cdef str _find_name(self, key)
    cpdef key_of(self, str name)
    cdef check_new_key(self, str name)
    cpdef bint has(self, str name) except -1
    cpdef bint exists(self, str name) except -1
    cpdef bint existed_before(self, str name) except -1
