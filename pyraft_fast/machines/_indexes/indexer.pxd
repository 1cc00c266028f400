cimport cython

from pyraft_fast._native._index cimport entry_end, integers_order, key_order, stored_fields_key
from pyraft_fast._native._msgpack cimport new_reader, pick
from pyraft_fast.machines._indexes.layers cimport Layer, rest_of, take
from pyraft_fast.machines._state.overlay cimport Overlay
from pyraft_fast.machines._state.tables cimport StoredDict
from pyraft_fast.machines._state.views cimport View
from pyraft_fast.machines._values.codecs.base cimport Codec
from pyraft_fast.machines._values.purpose cimport Purpose


cdef class Indexer(View):
    cdef public list indexes
    cdef Codec _projection
    cdef tuple _picked_names
    cdef list _plain_columns
    cdef Py_ssize_t _integer_parts
    cdef public bint is_ready, sorts_keys
    cdef public dict watched_fields, _indexed
    cdef list _layers, _paths, _failures
    cdef Purpose _notes
    cdef dict _saved_parts, _parts
    cdef set _incomplete
    cdef bint _has_failed, _reads_all, _is_irregular, _has_warned

    @cython.locals(table=StoredDict)
    cpdef bytes end_of(self, str name)
    cpdef part_of_stored(self, str name, stored)
    cdef _read(self, stored, bint reads_all)
    cdef bytes _picked(self, stored)
    cdef bint _has_same_fields(self, str name, old, new) except -1
    cdef list _plain_prefixes(self, stored)
    @cython.locals(at=Py_ssize_t, prefix=bytes)
    cdef bint _add_plain(self, str name, stored) except -1
    cdef list _entries_of_stored(self, index, str name, stored)
    cpdef fields_of(self, str name)
    cpdef list entries_from(self, index, str name, part)
    cpdef list stored_entries(self, index, str name)
    @cython.locals(overlay=Overlay, layer=Layer, unseen=set)
    cpdef with_in_flight(self, index)
    @cython.locals(indexed=dict, table=StoredDict, notes=Purpose, layer=Layer)
    cpdef _refresh(self, names)
