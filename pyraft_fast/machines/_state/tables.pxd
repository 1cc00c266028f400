cimport cython

from pyraft_fast._native._keyspace cimport get_untracked, storable
from pyraft_fast.machines._state.transaction cimport MachineTransaction, StoreView
from pyraft_fast.machines._values.value_type cimport ValueType

cdef class StoredFields(StoreView)

cdef object GONE, encode_json

cdef StoredFields fields_of(machine)


cdef class Field:
    cdef public str name
    cdef public object default


cdef class StoredFields(StoreView):
    cdef public dict forms
    cdef public dict defaults
    cdef public dict codecs, attributes
    cdef public object default_of
    cdef set _long_fields

    @cython.locals(form=ValueType)
    cpdef get(self, str name)
    cpdef set_field(self, str name, value)


@cython.collection_type("mapping")  # for `match`
cdef class StoredDict(StoreView):
    cdef public ValueType names
    cdef public ValueType form
    cdef public ValueType value_codec
    cdef public str attribute
    cdef public bint has_str_keys, may_change_keys
    cdef public object kind
    cdef public object spellings
    cdef public bint is_iterated, has_read_items
    cdef public bint has_warned
    cdef public set unstated, warned_commands
    cdef public Py_ssize_t resizes
    cdef readonly tuple plain_parts
    cdef object _decode_key
    cdef str _plain_name
    cdef bint _has_long_items

    @cython.locals(names=ValueType)
    cpdef str name_of(self, key)
    @cython.locals(at=Py_ssize_t)
    cdef bint _is_plain_tuple(self, key) except -1
    @cython.locals(encoded=bytes)
    cdef str _name_of_plain(self, key)
    cpdef str find_name(self, key)
    cpdef key_of(self, str name)
    cpdef check_write(self, str name)
    cpdef remove(self, str name)
    cpdef walk(self)
    cpdef bint has(self, str name) except -1
    cpdef bint exists(self, str name) except -1
    cpdef bint has_due(self) except -1
    cdef _find_key_order(self)
    cpdef count_stored(self)
    cpdef bint was_there(self, str name) except -1
    cpdef forget(self)
    cpdef capture(self, list captured)
