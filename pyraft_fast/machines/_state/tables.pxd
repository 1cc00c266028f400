cimport cython

from pyraft_fast._native._keyspace cimport storable
from pyraft_fast.machines._state.scans cimport ScannableView
from pyraft_fast.machines._state.store_view cimport StoreView
from pyraft_fast.machines._state.write_set cimport WriteSet
from pyraft_fast.machines._values.value_type cimport ValueType

cdef object GONE


@cython.collection_type("mapping")  # for `match`
cdef class StoredDict(ScannableView):
    cdef public str attribute
    cdef public ValueType form, value_codec
    cdef object _unconstrained_class
    cdef public bint has_read_items
    cdef bint _has_long_items

    cpdef check_write(self, str name)
    cpdef remove(self, str name)
    cpdef forget(self)
