cimport cython

from pyraft_fast._native._index cimport (
    Cutter, SortedEntries, entry_end, integer_end, integers_order, key_order, uuid_order
)
from pyraft_fast._native._keyspace cimport get_untracked
from pyraft_fast.machines._indexes.field_reader cimport FieldReader
from pyraft_fast.machines._indexes.layers cimport Layer
from pyraft_fast.machines._state.tables cimport StoredDict
from pyraft_fast.machines._state.watchers cimport DerivedIndex


cdef class CommittedIndexes(DerivedIndex):
    cdef public list indexes
    cdef readonly FieldReader reader
    cdef public bint is_ready, sorts_keys
    cdef list _cutters, _sorted
    cdef bint _has_int_keys, _has_uuid_keys
    cdef Py_ssize_t _int_tuple_length
    cdef dict _indexed, _saved_parts
    cdef bint _is_collecting
    cdef set _incomplete
    cdef list _layers

    cpdef note_old(self, str name, stored)
    @cython.locals(indexed=dict, table=StoredDict)
    cpdef _refresh(self, names)
    @cython.locals(layer=Layer)
    cdef _change(self, str name, old, new)
    @cython.locals(at=Py_ssize_t, cutter=Cutter, sorted_entries=SortedEntries)
    cdef bint _add_undecoded(self, str name, stored) except -1
    cdef bint _has_same_fields(self, str name, old, new) except -1
    @cython.locals(at=Py_ssize_t, sorted_entries=SortedEntries)
    cdef _replace_entries(self, str name, old, new)
    @cython.locals(cutter=Cutter, part=object, is_decoded=bint)
    cdef list _entries_by_index(self, str name, stored, bytes end, bint is_new)
    cdef _forget(self, str name, stored)
    @cython.locals(reader=FieldReader)
    cdef _read_new(self, str name, stored)
    cdef _indexed_value(self, str name)
    cpdef part_of_stored(self, str name, stored)
    cpdef committed_part(self, str name)
    cpdef bytes end_of(self, str name)
    @cython.locals(cutter=Cutter)
    cpdef list entries_of_stored(self, index, str name, stored, bytes end)
    cpdef list stored_entries(self, index, str name)
