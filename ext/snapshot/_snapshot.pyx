# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Encodes stored values as a snapshot's chunks, without writing to their memory.

A forked child shares its parent's pages until one of them writes there, and Python writes a
reference count whenever it looks at an object. So this module holds stored objects only as
`PyObject*`, and passes on what it has encoded chunk by chunk, even in the middle of a value.

The bytes of a value are those of `packb(freeze(value)[1])`; see _store/codes.py. Whatever
is not recognized here goes through `freeze`, which copies it or refuses it.
"""

from collections import deque

cimport cython
from cpython.bytes cimport (
    PyBytes_AS_STRING,
    PyBytes_Check,
    PyBytes_FromStringAndSize,
    PyBytes_GET_SIZE,
)
from cpython.dict cimport PyDict_Check, PyDict_Size
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_Check
from cpython.list cimport PyList_Check
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_AsUnsignedLongLong, PyLong_Check
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_TYPE, PyObject, PyTypeObject, visitproc
from cpython.ref cimport Py_DECREF, Py_XDECREF, Py_XINCREF
from cpython.sequence cimport PySequence_Fast_GET_ITEM, PySequence_Fast_GET_SIZE
from cpython.tuple cimport PyTuple_Check
from cpython.unicode cimport PyUnicode_Check, PyUnicode_GET_LENGTH
from libc.stdint cimport intptr_t, uint32_t
from libc.string cimport memcpy, memmove

from pyraft_fast._native._deadlines cimport DeadlineTable
from pyraft_fast._native._ranks cimport count_ranks, visit_ranks
from pyraft_fast._native._streams cimport EntryBlock

from pyraft_fast._native._entry import Packed, unpackb
from pyraft_fast.errors import CommandError, SnapshotError, check

ctypedef unsigned long long u64

cdef extern from "Python.h":
    PyTypeObject PyBool_Type, PyBytes_Type, PyDict_Type, PyFloat_Type, PyList_Type, PyLong_Type
    PyTypeObject PyTuple_Type, PyUnicode_Type
    PyObject* Py_None
    bint PyUnicode_IS_COMPACT_ASCII(object text)
    void* PyUnicode_1BYTE_DATA(object text)
    bint PyType_IsSubtype(PyTypeObject* kind, PyTypeObject* base)
    # For borrowed references
    bint is_any_dict "PyDict_Check"(PyObject* value)
    PyTypeObject* kind_of "Py_TYPE"(PyObject* value)
    Py_ssize_t size_of "Py_SIZE"(PyObject* value)  # of bytes, a list, a tuple or a deque
    PyObject* item_at "PySequence_Fast_GET_ITEM"(PyObject* items, Py_ssize_t at)
    Py_ssize_t dict_size "PyDict_GET_SIZE"(PyObject* entries)
    bint dict_next "PyDict_Next"(PyObject* entries, Py_ssize_t* at, PyObject** k, PyObject** v)
    PyObject* dict_get "PyDict_GetItemWithError"(PyObject* entries, PyObject* key) except? NULL
    bint is_ascii_text "PyUnicode_IS_COMPACT_ASCII"(PyObject* text)
    unsigned char* text_data "PyUnicode_1BYTE_DATA"(PyObject* text)
    Py_ssize_t text_size "PyUnicode_GET_LENGTH"(PyObject* text)
    object text_slice "PyUnicode_Substring"(PyObject* text, Py_ssize_t start, Py_ssize_t stop)
    object negated "PyNumber_Negative"(PyObject* number)
    object shifted_right "PyNumber_Rshift"(PyObject* number, object bits)
    u64 low_bits "PyLong_AsUnsignedLongLongMask"(PyObject* number) except? 0xFFFFFFFFFFFFFFFFULL

cdef extern from "huge_pages.h":
    void use_huge_pages(const void* data, size_t size) noexcept

cdef extern from "entry_bytes.h":
    void put_be(unsigned char* at, u64 value, int width) noexcept nogil
    u64 get_be(const unsigned char* at, int width) noexcept nogil

cdef extern from "packed_value.h":
    ctypedef struct packed_value:
        uint32_t size
        unsigned char code
        const unsigned char* data

include "limits.pxi"
include "reference_counts.pxi"
include "_entry_pack.pxi"
include "_snapshot_layouts.pxi"
include "_snapshot_chunks.pxi"
include "_snapshot_scalars.pxi"
include "_snapshot_values.pxi"
include "_snapshot_streams.pxi"
include "_snapshot_tagged.pxi"
include "_snapshot_aliases.pxi"


@cython.final
cdef class StoreEncoder:
    """Calls `emit(number of items, payload)` for each chunk, which must leave the data alone.

    A payload has at most `chunk_bytes_max` bytes, unless it holds a single item. Longer values are
    split into parts. Methods raise what `emit` raises, or SnapshotError with the key that cannot be
    encoded. The encoder is of no use after that.
    """

    cdef Writer writer
    cdef object emit

    def __cinit__(self, emit, Py_ssize_t chunk_bytes_max, Py_ssize_t item_bytes_max, /):
        check(0 <= chunk_bytes_max <= RECORD_BYTES_MAX, "a chunk is a record", chunk_bytes_max)
        check(0 < item_bytes_max <= RECORD_BYTES_MAX, "an item lies in a record", item_bytes_max)
        self.emit = emit
        open_writer(&self.writer, <PyObject*> emit, chunk_bytes_max, item_bytes_max)

    def __init__(self, emit, chunk_bytes_max, item_bytes_max, /):
        """No item has more than `item_bytes_max` bytes."""

    def __dealloc__(self):
        close_writer(&self.writer)

    def add_item(self, key, int code, plain, deadline, /):
        """Add an item whose value is in its plain form."""
        try:
            begin_item(&self.writer, <PyObject*> key, NULL, code, <PyObject*> deadline)
            pack(&self.writer.value, plain, 0)
            end_item(&self.writer)
        except CommandError as error:
            refuse_key(key, error)

    def add_table(self, data, DeadlineTable deadlines not None, freeze, /):
        """Add the entries of `data`, and then the deadlines that have no entry.

        `freeze(key, value)` returns the type code and plain form of an unusual value.
        """
        cdef PyObject* key
        cdef PyObject* value
        cdef Py_ssize_t place = 0, deadlines_used = 0
        cdef size_t number
        if not PyDict_Check(data):
            raise TypeError("data must be a dict")
        cdef Py_ssize_t size = PyDict_Size(data)

        while dict_next(<PyObject*> data, &place, &key, &value):
            deadline = deadlines.lookup(key) if deadlines.arrays.count else None
            deadlines_used += deadline is not None
            if not self.add_stored(key, value, <PyObject*> deadline):
                held_key = <object> key
                code, plain = freeze(held_key, <object> value)
                self.add_item(held_key, code, plain, deadline)
            if PyDict_Size(data) != size:
                raise RuntimeError("dictionary changed size during iteration")

        if deadlines_used == len(deadlines):
            return
        for number in range(deadlines.arrays.count):
            key = deadlines.arrays.entries[number].key
            if find(<PyObject*> data, key) == NULL:
                self.add_item(<object> key, ABSENT, None, deadlines.deadline_at(number))

    def finish(self):
        """Emit the last chunk."""
        emit_chunk(&self.writer)

    cdef bint add_stored(self, PyObject* key, PyObject* value, PyObject* deadline) except -1:
        """Add an item straight from its stored value. Returns False if that needs `freeze`."""
        cdef Py_ssize_t tagged_count = 0
        cdef int code = code_of(value)
        if code == TAGGED:
            tagged_count = count_tagged(value)
        if code == UNKNOWN or tagged_count < 0:
            return False
        try:
            begin_item(&self.writer, key, value, code, deadline)
            if code == TAGGED:
                write_tagged(&self.writer, value, tagged_count)
            else:
                write_value(&self.writer, value, code)
            end_item(&self.writer)
        except CommandError as error:
            refuse_key(<object> key, error)
        return True


cdef int refuse_key(object key, object error) except -1:
    raise SnapshotError(f"key {key!r:.200} cannot be put into a snapshot: {error}") from error
