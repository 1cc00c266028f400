cimport cython

from pyraft_fast.machines._indexes.indexer cimport Indexer
from pyraft_fast.machines._indexes.layers cimport Layer
from pyraft_fast.machines._state.tables cimport StoredDict


cdef class OwnLayer(Layer):
    cdef public set removed
    cdef public bint has_expired
    cdef public Py_ssize_t filtered, filtered_max


cdef class OwnChanges:
    cdef Indexer _indexer
    cdef StoredDict _table
    cdef dict _layers
    cdef set _changed, _unwatched
    cdef readonly object watch

    @cython.locals(layer=OwnLayer)
    cdef _note_stale(self, str name)
    @cython.locals(table=StoredDict, layer=OwnLayer)
    cpdef OwnLayer layer_of(self, index, below)
    @cython.locals(table=StoredDict, indexer=Indexer)
    cdef _update(self, index, OwnLayer layer, str name)
    cdef _put(self, index, OwnLayer layer, str name, list entries)
    cpdef hide_removed(self, index, OwnLayer layer, str name)
    @cython.locals(table=StoredDict)
    cpdef hide_expired(self, index, OwnLayer layer, Py_ssize_t filtered)
