cimport cython

from pyraft_fast.machines._state.store_view cimport StoreView
from pyraft_fast.machines._values.value_type cimport ValueType

cdef class StoredFields(StoreView)

cdef object GONE

cdef StoredFields fields_of(machine)


cdef class Field:
    cdef public str name
    cdef public object default


cdef class StoredFields(StoreView):
    cdef public dict forms
    cdef public dict defaults
    cdef public dict codecs, attributes
    cdef public object default_of, whole_tables
    cdef set _long_fields

    @cython.locals(form=ValueType)
    cpdef get(self, str name)
    cpdef set_field(self, str name, value)
