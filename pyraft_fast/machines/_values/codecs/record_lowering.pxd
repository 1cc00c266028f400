cimport cython

from pyraft_fast._native._msgpack cimport Writer
from pyraft_fast._native._records cimport own_attribute, values_in_order
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.codecs.record_layout cimport BoundField, RecordLayout
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UNSET
cdef str EXTRA, FIELDS_SET


cdef class RecordLowering(RecordLayout):
    @cython.locals(bound=BoundField, at=Py_ssize_t, items=list, data=dict, lacks_field=bint)
    cdef _lower_fields(self, value, Purpose purpose)
    @cython.locals(bound=BoundField, at=Py_ssize_t, items=list, has_unset=bint)
    cdef bint write_regular(self, bytes head, value, Writer out, Purpose purpose) except -1
    @cython.locals(items=list)
    cdef list _regular_items(self, value, Purpose purpose)
    cdef _check_whole(self, value, Purpose purpose)
    cdef bint _may_have_attributes(self, value) except -1
    cdef bint _has_attributes(self, value) except -1
    cdef list _given(self, model)
    cdef bint _has_unset(self, model, Purpose purpose) except -1
    @cython.locals(bound=BoundField, at=Py_ssize_t, items=list)
    cpdef bint fits(self, value) except -1
    @cython.locals(bound=BoundField, entries=dict, items=list)
    cdef list _items_of(self, value)
