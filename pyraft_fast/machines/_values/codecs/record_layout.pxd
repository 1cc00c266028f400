cimport cython

from pyraft_fast._native._msgpack cimport new_reader, new_writer
from pyraft_fast.machines._values.codecs.base cimport Codec


@cython.final
cdef class BoundField:
    cdef readonly object field
    cdef readonly Codec codec
    cdef readonly str name, stored_name, shown_name
    cdef readonly bytes encoded_name


cdef class RecordLayout(Codec):
    cdef readonly object cls, fields
    cdef public dict tag
    cdef public bint is_array, is_recursive, has_custom_output, has_more_than_fields, may_omit
    cdef public object post_init, unstorable_reason
    cdef object _rebuild, _class, _stand_ins
    cdef bint _is_model, _is_renamed, _takes_init_vars
    cdef bint _has_fields_in_dict, _forbids_unknown, _counts_attributes, _hides_attributes
    cdef public bint takes_any_field
    cdef bytes _head
    cdef set _known, _names_set
    cdef list _bound_fields
    cdef readonly dict stored_names
    cdef dict _blank, _longer_heads
    cdef tuple _names, checks

    cdef bytes _head_with_given(self, bytes head)
    cpdef dict by_name(self, data)
