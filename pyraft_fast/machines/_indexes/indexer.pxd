cimport cython

from pyraft_fast.machines._indexes.layers cimport Layer, rest_of, take
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.tables cimport StoredDict
from pyraft_fast.machines._state.views cimport View
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class Indexer(View):
    cdef public list orders
    cdef public object key_of
    cdef public bint is_ready
    cdef public dict watched_fields, _indexed
    cdef list _layers, _readers, _paths, _failures
    cdef Purpose _notes
    cdef dict _kept, _parts
    cdef set _incomplete
    cdef bint _has_failed, _has_warned

    cpdef bytes end_of(self, str name)
    @cython.locals(notes=Purpose)
    cpdef part_of_stored(self, str name, stored)
    cpdef fields_of(self, str name)
    cpdef list entries_from(self, order, str name, part)
    cpdef list stored_entries(self, order, str name)
    @cython.locals(overlay=Overlay, layer=Layer, unseen=set)
    cpdef staged(self, order)
    @cython.locals(indexed=dict, table=StoredDict, notes=Purpose, layer=Layer)
    cpdef _refresh(self, names)
