cimport cython

from pyraft_fast._native._msgpack cimport Reader, Writer, new_writer
from pyraft_fast._native._records cimport values_in_order
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UNSET


@cython.final
cdef class Slot:
    cdef readonly object field
    cdef readonly Codec codec
    cdef readonly str name, stored_name, shown_name
    cdef readonly bytes encoded_name


cdef class RecordCodec(Codec):
    cdef readonly object cls, fields
    cdef public dict tag
    cdef public bint is_array, is_recursive, has_custom_output, has_extras, may_omit
    cdef public object post_init, unstorable_reason
    cdef object _rebuild, _class
    cdef bint _is_model, _is_renamed, _takes_init_vars
    cdef bint _has_fields_in_dict, _forbids_unknown
    cdef readonly bint takes_any_field
    cdef bytes _head
    cdef set _known
    cdef list _slots
    cdef readonly dict stored_names
    cdef dict _blank
    cdef tuple _names, checks

    @cython.locals(slot=Slot, at=Py_ssize_t, items=list, data=dict, is_short=bint)
    cdef _lower_fields(self, value, Purpose purpose)
    @cython.locals(slot=Slot, at=Py_ssize_t, items=list)
    cdef bint write_regular(self, bytes head, value, Writer out, Purpose purpose) except -1
    @cython.locals(items=list)
    cdef list _regular_items(self, value, Purpose purpose)
    @cython.locals(slot=Slot, fields=dict)
    cdef read_regular(self, bytes head, Reader source, Purpose purpose)
    cdef _check_whole(self, value, Purpose purpose)
    @cython.locals(slot=Slot, at=Py_ssize_t, items=list)
    cpdef bint fits(self, value) except -1
    @cython.locals(slot=Slot, entries=dict, items=list)
    cdef list _items_of(self, value)
    @cython.locals(
        slot=Slot, at=Py_ssize_t, items=list, entries=dict, fields=dict, known=Py_ssize_t
    )
    cdef dict _lift_fields(self, data, Purpose purpose)
    cpdef lift_argument(self, data, Purpose purpose)
    cpdef make(self, fields)
    cpdef dict by_name(self, data)
