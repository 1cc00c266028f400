cimport cython

from pyraft_fast._native._index cimport entry_end, name_in, sort_key
from pyraft_fast.machines._indexes.indexer cimport Indexer
from pyraft_fast.machines._indexes.layers cimport rest_of, take
from pyraft_fast.machines._indexes.own_changes cimport OwnChanges, OwnLayer
from pyraft_fast.machines._state.tables cimport StoredDict


@cython.final
cdef class Query:
    cdef Indexer _indexer
    cdef object _index, _source
    cdef StoredDict _table
    cdef OwnChanges _own
    cdef OwnLayer _layer
    cdef dict _assigned
    cdef bytes _first, _end
    cdef int _sequences

    @cython.locals(first=bytes, last=bytes)
    cdef _set_range(self, low, high, tuple subscript)
    @cython.locals(columns=list, kinds=bytes, prefix=bytes, values=tuple, at=Py_ssize_t, key=bytes)
    cdef bytes _prefix_of_bound(self, tuple subscript, bound)
    cpdef fetch(self, str name)
    @cython.locals(entries=list)
    cpdef list names(self, bint reverse, limit, offset)
    @cython.locals(own=OwnChanges, layer=OwnLayer, existing=list, some=list, wanted=Py_ssize_t)
    cdef list _entries(self, bint reverse, Py_ssize_t limit)
    @cython.locals(table=StoredDict, existing=list, expired_count=Py_ssize_t, removed=set)
    cdef list _existing(self, list entries, OwnChanges own, OwnLayer layer)
    cpdef count(self)
    @cython.locals(own=OwnChanges, layer=OwnLayer)
    cdef bint _hide_gone(self) except -1
    @cython.locals(mark=bytes)
    cdef _count_unfiltered(self)
