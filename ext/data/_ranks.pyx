# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""The sorted list behind sorted sets: members ordered by score, and then by their bytes.

A member is stored as its byte text (one character per byte, see _store/words.py), which for
ASCII is the member itself. Entries are kept in runs of at most RUN_MAX. Each run has an array of
doubles and a parallel list of texts, so an entry costs 16 bytes and a search touches few cache
lines. There is no map from members to scores: callers pass the score.

No run is empty, and `keys[i]` has `runs[i].count` items. An operation that runs out of memory
changes nothing, because all steps that can fail come before the first change.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.list cimport PyList_GetSlice, PyList_Insert
from cpython.mem cimport PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.object cimport PyObject
from cpython.unicode cimport (
    PyUnicode_AsEncodedString,
    PyUnicode_CheckExact,
    PyUnicode_DecodeLatin1,
    PyUnicode_DecodeUTF8,
)
from libc.string cimport memcmp, memcpy, memmove

cdef extern from "Python.h":
    int PyList_SetSlice(list items, Py_ssize_t start, Py_ssize_t stop, PyObject* others) except -1
    # borrowed references: only for reading, and never across a call that may run other code
    PyObject* PyList_GET_ITEM(PyObject* items, Py_ssize_t at) nogil
    Py_ssize_t PyUnicode_GET_LENGTH(PyObject* text) nogil
    const unsigned char* PyUnicode_1BYTE_DATA(PyObject* text) nogil
    int PyUnicode_KIND(PyObject* text) nogil
    bint PyUnicode_IS_ASCII(PyObject* text) nogil
    int PySlice_AdjustIndices(Py_ssize_t, Py_ssize_t*, Py_ssize_t*, Py_ssize_t) nogil

cdef class Ranks

include "_ranks_runs.pxi"
include "_ranks_places.pxi"
include "_ranks_changes.pxi"


@cython.final
@cython.no_gc  # texts refer to nothing, so there are no cycles
cdef class Ranks:
    """(member, score) pairs in ascending order. The constructor accepts them in any order.

    A member that is not exactly a `str` raises TypeError, and a NaN score raises ValueError. Places
    count from 0, and ranges are clamped like list slices.
    """

    cdef Run* runs
    cdef Py_ssize_t runs_count
    cdef Py_ssize_t runs_capacity
    cdef Py_ssize_t size
    cdef list keys  # for each run the byte texts of its members

    def __cinit__(self, items=(), /):
        self.keys = []
        entries = [(valid(score), byte_text(member)) for member, score in items]
        entries.sort()
        fill(self, entries)

    def __dealloc__(self):
        cdef Py_ssize_t at
        for at in range(self.runs_count):
            PyMem_Free(self.runs[at].scores)
        PyMem_Free(self.runs)

    def add(self, member, double score, /):
        """Insert an entry after any equal ones."""
        cdef Spot spot
        key = byte_text(member)
        valid(score)
        insert(self, key, score, &spot)

    def remove(self, member, double score, /):
        """Remove an entry. Raises ValueError if it is missing."""
        cdef Spot spot
        key = byte_text(member)
        valid(score)
        seek(self, key, score, &spot)
        cut(self, spot, 1)

    def move(self, member, double old, double score, /):
        """Change an entry's score. Raises ValueError if it is missing."""
        key = byte_text(member)
        valid(old)
        valid(score)
        shift(self, key, old, score)

    def pop_at(self, Py_ssize_t place, /):
        """Remove and return (member, score) at `place`; -1 is the highest. IndexError if none."""
        cdef Spot spot
        spot = spot_of(self, inside(self, place))
        pair = pair_at(self, spot)
        cut(self, spot, 1)
        return pair

    def delete(self, Py_ssize_t start, Py_ssize_t stop, /):
        """Remove the places `start` <= i < `stop`; returns how many."""
        cdef Spot first, last
        cdef Py_ssize_t count
        PySlice_AdjustIndices(self.size, &start, &stop, 1)
        count = max(stop - start, 0)
        removed = <object>count  # allocate before the change, since this may fail
        if not count:
            return removed
        first, last = spot_of(self, start), spot_of(self, stop - 1)
        if first.run == last.run:
            cut(self, first, count)
        else:
            splice(self, first, last, count)
        return removed

    def pairs(self, Py_ssize_t start, Py_ssize_t stop, bint backwards=False, /):
        """[(member, score), ...] at places `start` <= i < `stop`, highest first if `backwards`."""
        return walked(self, start, stop, backwards, AS_PAIRS)

    def flat(self, Py_ssize_t start, Py_ssize_t stop, bint backwards=False, /):
        """Like `pairs`, as one flat list: member, score, member, score ..."""
        return walked(self, start, stop, backwards, IN_TURN)

    def members(self, Py_ssize_t start, Py_ssize_t stop, bint backwards=False, /):
        """The members at places `start` <= i < `stop`, highest first if `backwards`."""
        return walked(self, start, stop, backwards, ALONE)

    def place(self, member, double score, /):
        """The place of an entry, the first of its equals. ValueError when it is not there."""
        cdef Spot spot
        key = byte_text(member)
        valid(score)
        seek(self, key, score, &spot)
        return place_of(self, spot)

    def place_of_score(self, double score, bint above, /):
        """The first place whose score is at least `score`, or greater if `above`."""
        valid(score)
        return place_of(self, find(self, NULL, score, above))

    def place_of_key(self, key, bint above, /):
        """The first place whose byte text is at least `key`, or greater if `above`.

        Meaningful only if all scores are equal. Raises ValueError if `key` is not a byte text.
        """
        exact(key)
        if PyUnicode_KIND(<PyObject*>key) != 1:
            raise ValueError("a byte text has no character above 255")
        if not self.size:
            return 0
        return place_of(self, find(self, <PyObject*>key, self.runs[0].scores[0], above))

    def copy(self, /):
        """Return a copy."""
        cdef Ranks twin = Ranks()
        cdef Py_ssize_t at
        for at in range(self.runs_count):
            add_run(twin, list(self.keys[at]), &self.runs[at])
        return twin

    def __len__(self):
        return self.size

    def __getitem__(self, Py_ssize_t place):
        """The sort key at `place`: (score, byte text)."""
        cdef Spot spot = spot_of(self, inside(self, place))
        return self.runs[spot.run].scores[spot.at], <object>key_at(self, spot.run, spot.at)

    def __reduce__(self):
        return Ranks, (self.pairs(0, self.size),)

    def __sizeof__(self):
        """The size in bytes, excluding the strings."""
        cdef Py_ssize_t at
        cdef Py_ssize_t total = Ranks.__basicsize__ + self.runs_capacity * sizeof(Run)
        for at in range(self.runs_count):
            total += self.runs[at].capacity * sizeof(double) + self.keys[at].__sizeof__()
        return total + self.keys.__sizeof__()


cdef Py_ssize_t count_ranks(PyObject* ranks) noexcept:
    """The length of a borrowed `Ranks`."""
    return (<Ranks> ranks).size


cdef int visit_ranks(PyObject* ranks, RankVisitor visit, void* context) except -1:
    """Call `visit` for each entry in ascending order, without writing to any reference count."""
    cdef Py_ssize_t run, at
    cdef PyObject* texts
    for run in range((<Ranks> ranks).runs_count):
        texts = PyList_GET_ITEM(<PyObject*> (<Ranks> ranks).keys, run)
        for at in range((<Ranks> ranks).runs[run].count):
            visit(context, PyList_GET_ITEM(texts, at), (<Ranks> ranks).runs[run].scores[at])
    return 0
