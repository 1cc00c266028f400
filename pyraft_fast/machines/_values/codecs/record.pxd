cimport cython

from pyraft_fast._native._msgpack cimport Reader
from pyraft_fast._native._records cimport values_in_order
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.codecs.record_layout cimport BoundField
from pyraft_fast.machines._values.codecs.record_lowering cimport RecordLowering
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UNSET


cdef class RecordCodec(RecordLowering):
    @cython.locals(bound=BoundField, fields=dict, has_given=bint)
    cdef read_regular(self, bytes head, Reader source, Purpose purpose)
    cdef bint _has_unknown(self, data) except -1
    cdef _loaded(self, record)
    cdef bint _reads_given(self) except -1
    @cython.locals(
        bound=BoundField, at=Py_ssize_t, items=list, entries=dict, fields=dict, known=Py_ssize_t
    )
    cdef dict _lift_fields(self, data, Purpose purpose)
    cpdef lift_argument(self, data, Purpose purpose)
    cpdef make(self, fields)
