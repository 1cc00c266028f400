# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Log records and their values: one format for the disk, the peers and the ring.

A record is a 64-byte little-endian header followed by a payload:

     0 u32 length    header and payload        32 u64 incarnation of the proposer, or 0
     4 u32 crc32c    of the bytes 8..length    40 u64 start     session of that node
     8 u64 index                               48 u64 batch     number in the session, from 1
    16 u64 term                                56 u32 count     commands in the payload
    24 u64 time_ms   cluster time              60 u8 kind, u8 version = 1, u16 reserved = 0

To *seal* a record is to write this header and its checksum. The leader seals each log entry once,
and the same bytes then go to its log file, to the peers and to each node's ring.

The payload of a COMMANDS record is `count` consecutive msgpack arrays [target, word, ...].
Other kinds carry one value or nothing. Values are None, bool, int (64 bit), float, str, bytes, list
and dict. A str is UTF-8 with surrogateescape, so any bytes survive.

This module encodes and validates values, records, groups of records and snapshot chunks. It does
not interpret them or decide where they are stored. It guarantees that:

- Equal values give equal bytes on every node.
- Decoding never reads outside the buffer, and allocates only in proportion to the input.
- A value that would not round-trip is refused, except that tuples and list-like classes come back
  as lists.
"""

from collections import deque

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING,
    PyBytes_Check,
    PyBytes_FromStringAndSize,
    PyBytes_GET_SIZE,
)
from cpython.dict cimport PyDict_Check, PyDict_Size
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_Check
from cpython.list cimport PyList_Append, PyList_Check, PyList_New, PyList_SET_ITEM
from cpython.long cimport (
    PyLong_AsLongLongAndOverflow,
    PyLong_AsUnsignedLongLong,
    PyLong_Check,
)
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_TYPE, PyObject, PyTypeObject
from cpython.ref cimport Py_DECREF, Py_INCREF
from cpython.sequence cimport PySequence_Fast_GET_ITEM, PySequence_Fast_GET_SIZE
from cpython.tuple cimport PyTuple_Check
from cpython.unicode cimport (
    PyUnicode_Check,
    PyUnicode_GET_LENGTH,
)
from libc.stdint cimport uint8_t, uint32_t
from libc.string cimport memcmp, memcpy, memmove, memset

from pyraft_fast._native._raw_text cimport NO_DEPTH, RAW_BYTES_MIN, ValueFilter, long_word

from pyraft_fast.errors import CommandError, InvariantError, ProtocolError, SnapshotError, check


cdef extern from *:
    const Py_ssize_t PY_SSIZE_T_MAX

cdef extern from "Python.h":
    PyTypeObject PyUnicode_Type
    PyTypeObject PyDict_Type
    int PyDict_Next(object entries, Py_ssize_t* place, PyObject** key, PyObject** value) except -1
    PyObject* PyIter_Next(object iterator) except? NULL
    bint PyUnicode_IS_COMPACT_ASCII(object text)
    void* PyUnicode_1BYTE_DATA(object text)
    # The same for borrowed references
    PyTypeObject* kind_of "Py_TYPE"(PyObject* value)

cdef extern from "word_text.h":
    object word_text(const char* data, Py_ssize_t size)
    object name_text(const char* data, Py_ssize_t size)

cdef extern from "crc32c.h":
    int crc32c_uses_hardware
    void crc32c_setup() noexcept nogil
    uint32_t crc32c_extend(uint32_t crc, const unsigned char* data, size_t size) noexcept nogil
    uint32_t crc32c_by_table(uint32_t crc, const unsigned char* data, size_t size) noexcept nogil
    uint32_t crc32c_by_hardware(uint32_t crc, const unsigned char* data, size_t size) noexcept nogil

cdef extern from "crc_table.h":
    ctypedef uint32_t crc_table[8][256]
    void crc_table_fill(crc_table table, uint32_t polynomial) noexcept
    uint32_t crc_by_table(
        crc_table table, uint32_t crc, const unsigned char* data, size_t size
    ) noexcept

cdef extern from "huge_pages.h":
    void use_huge_pages(const void* data, size_t size) noexcept

cdef extern from "entry_bytes.h":
    void put_le(unsigned char* at, u64 value, int width) noexcept nogil
    u64 get_le(const unsigned char* at, int width) noexcept nogil
    void put_be(unsigned char* at, u64 value, int width) noexcept nogil
    u64 get_be(const unsigned char* at, int width) noexcept nogil

include "limits.pxi"
include "_entry_pack.pxi"
include "_entry_unpack.pxi"
include "_record_check.pxi"
include "_entry_record.pxi"
include "_entry_steps.pxi"
include "_entry_group.pxi"
include "_entry_long.pxi"
include "_entry_packed.pxi"
include "_entry_items.pxi"
include "_entry_chunk.pxi"

crc32c_setup()
CRC32C_HARDWARE = bool(crc32c_uses_hardware)

cdef crc_table zlib_table
crc_table_fill(zlib_table, 0xEDB88320u)


def packb(value, /):
    """Encode `value` as msgpack.

    Raises CommandError, with the type and position, for an unsupported value, for nesting deeper
    than NESTING_MAX, and for more than RECORD_BYTES_MAX bytes.
    """
    cdef Out out
    memset(&out, 0, sizeof(out))
    out.limit = RECORD_BYTES_MAX
    try:
        pack(&out, value, 0)
        if out.used > out.limit:
            too_large(&out)
        return taken(&out)
    finally:
        drop(&out)


def packb_within(value, Py_ssize_t bytes_max, /):
    """Like `packb`, with the caller's limit. Gives up early and returns None beyond that."""
    cdef Out out
    memset(&out, 0, sizeof(out))
    out.limit = max(0, min(bytes_max, <Py_ssize_t> LONG_BYTES_MAX))
    try:
        pack(&out, value, 0)
        return None if out.used > out.limit else taken(&out)
    except CommandError:
        if not out.full:
            raise
        return None
    finally:
        drop(&out)


cpdef uint32_t arguments_crc(words) except? 0:
    """`zlib.crc32(packb(words[1:]))`, without the objects in between. Raises like `packb`."""
    cdef Out out
    cdef Py_ssize_t number, count = len(words)
    memset(&out, 0, sizeof(out))
    out.limit = RECORD_BYTES_MAX
    try:
        put_length(&out, max(count - 1, 0), 0x90, 0xDC)
        for number in range(1, count):
            out.place[1] = number - 1
            pack(&out, words[number], 1)
        return crc_by_table(zlib_table, 0, out.data, <size_t> out.used)
    finally:
        drop(&out)


cdef extern from "Python.h":
    bint PyObject_IS_GC(object value)


cpdef int untrack(container) except -1:
    """Keep the garbage collector from visiting an object that can be part of no cycle.

    Thousands of calls may be in flight. If their containers survived a collection, they would count
    towards a full one, which stops the program for tens of milliseconds.
    """
    if type(container) is dict:
        return hide_from_collector(container)
    if PyObject_IS_GC(container):
        PyObject_GC_UnTrack(<void*> container)
    return 0


def unpackb(buffer, int raw_depth=NO_DEPTH, bint is_stored=False, /):
    """Decode the single value that fills `buffer`.

    Raises ProtocolError, with the offset, for truncated or trailing bytes, nesting deeper than
    NESTING_MAX, an extension type, or a dict key other than str, int or bytes. Overlong encodings
    are accepted, and the last of duplicate keys wins.

    Long texts inside exactly `raw_depth` containers stay raw, unless they are keys.
    """
    cdef Py_buffer view
    cdef In source
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        source.data = <const unsigned char*> view.buf
        source.size = view.len
        source.at = source.owed = 0
        source.raw_depth = raw_depth
        source.is_stored = is_stored
        value = take(&source, 0)
        if source.at != source.size:
            raise ProtocolError(f"{source.size - source.at} bytes behind the value")
        return value
    finally:
        PyBuffer_Release(&view)


@cython.final
cdef class Batch:
    """Commands gathered for one record; `count` of them in `nbytes` bytes of payload."""

    cdef Out out
    cdef bint busy
    cdef readonly Py_ssize_t count

    def __cinit__(self):
        memset(&self.out, 0, sizeof(Out))
        self.out.limit = RECORD_BYTES_MAX - HEADER_BYTES
        self.out.is_command = True

    def __dealloc__(self):
        drop(&self.out)

    @property
    def nbytes(self):
        """Bytes of payload so far."""
        return self.out.used

    def __len__(self):
        return self.count

    cpdef Py_ssize_t add(self, words, long long target=0) except -1:
        """Append a command for a target; see `_store.targets`.

        Returns the bytes of payload so far.

        Raises CommandError naming word and type for what cannot be encoded, and when the batch
        would pass BATCH_COMMANDS_MAX commands or RECORD_BYTES_MAX bytes. After any exception the
        batch is as it was before.
        """
        cdef Py_ssize_t used = self.out.used
        cdef bint done = False
        self.enter()
        try:
            if self.count >= BATCH_COMMANDS_MAX:
                raise CommandError(f"a batch has at most {BATCH_COMMANDS_MAX} commands")
            pack_command(&self.out, words, target)
            if self.out.used > self.out.limit:
                too_large(&self.out)
            self.count += 1
            done = True
        finally:
            self.busy = False
            if not done:
                self.out.used = used
        return self.out.used

    def truncate(self, Py_ssize_t count, Py_ssize_t nbytes):
        """Go back to when the batch had `count` commands in `nbytes` bytes."""
        check(0 <= count <= self.count and 0 <= nbytes <= self.out.used, "a batch only shrinks")
        self.enter()
        self.count, self.out.used = count, nbytes
        self.busy = False

    def peek(self):
        """The payload so far, as bytes."""
        self.enter()
        try:
            return PyBytes_FromStringAndSize(<char*> self.out.data, self.out.used)
        finally:
            self.busy = False

    def take(self):
        """The payload as bytes; the batch is empty afterwards."""
        self.enter()
        try:
            self.count = 0
            return taken(&self.out)
        finally:
            self.busy = False

    cdef int enter(self) except -1:
        """Guard against re-entry from the code of a list-like class."""
        if self.busy:
            raise InvariantError("invariant broken: a batch is not used while it encodes")
        self.busy = True
        return 0


cpdef Py_ssize_t add_command(batch, words, long long target) except -1:
    """`batch.add(words, target)` for compiled modules, without a Python call."""
    return (<Batch?> batch).add(words, target)
