cimport cython

from pyraft_fast.machines._indexes.committed cimport CommittedIndexes
from pyraft_fast.machines._indexes.layers cimport Layer
from pyraft_fast.machines._state.overlay cimport Overlay


cdef class Indexer(CommittedIndexes):
    cdef public dict watched_fields

    @cython.locals(overlay=Overlay, layer=Layer, unseen=set)
    cpdef with_in_flight(self, index)
