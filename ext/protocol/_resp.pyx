# cython: language_level=3, auto_pickle=False, autotestdict=False
# cython: binding=True, always_allow_keywords=True
"""RESP, the Redis protocol: parses commands and replies, and encodes values.

Feed a parser bytes, then take its results. An empty list means that more input is needed. Parsers
remember their position, so no byte is scanned twice, and the result does not depend on how the
input was split. Memory is allocated for bytes that arrive, never for an announced length. Commands
become lists of str, decoded as UTF-8 with surrogateescape so that any bytes survive.

Parsers do no I/O and do not interpret commands. An error is permanent, because there is no way to
find the start of the next command.

Sources: https://redis.io/docs/latest/develop/reference/protocol-spec/ and the behaviour of
redis-server, whose error messages we use.
"""

import json
from collections import deque
from collections.abc import Mapping, Sequence, Set
from decimal import Decimal

from pyraft_fast.errors import CommandError, ProtocolError, RaftException, ReplyError
from pyraft_fast.protocol.replies import (
    NIL_ARRAY, BigNumber, Boolean, Digits, Map, Push, Status, Verbatim,
)

cimport cython
from cpython.buffer cimport (
    PyBUF_FORMAT,
    PyBUF_SIMPLE,
    PyBuffer_Release,
    PyObject_GetBuffer,
)
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE, PyByteArray_Resize
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_Next, PyDict_Size
from cpython.list cimport PyList_GET_ITEM, PyList_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.object cimport Py_TYPE, PyObject, PyTypeObject
from cpython.tuple cimport PyTuple_GET_ITEM, PyTuple_GET_SIZE
from libc.string cimport memchr, memcpy, memmove

from pyraft_fast._native._raw_text cimport RAW_BYTES_MIN, RawText, ValueFilter, long_word
from pyraft_fast._native._scalars cimport has_foreign_zone, is_tagged_scalar, scalar_text

include "limits.pxi"

cdef extern from "Python.h":
    const Py_ssize_t PY_SSIZE_T_MAX
    object PyUnicode_DecodeUTF8(const char* data, Py_ssize_t size, const char* errors)
    object PyMemoryView_FromObject(object owner)
    long long PyLong_AsLongLongAndOverflow(object number, int* overflow) except? -1
    double PyFloat_AS_DOUBLE(object number)
    PyObject* Py_True
    PyObject* _PyType_Lookup(PyTypeObject* kind, object name)
    object PyUnicode_FromStringAndSize(const char* data, Py_ssize_t size)

cdef extern from "escaped_utf8.h":
    bytes escaped_encode(object text)

cdef extern from "float_text.h":
    enum: FLOAT_TEXT_MAX
    int float_text(char* out, double value)

cdef extern from "huge_pages.h":
    void use_huge_pages(const void* data, size_t size) noexcept

cdef extern from "resp_bytes.h":
    ctypedef struct resp_small_number:
        char text[7]
        unsigned char size
    resp_small_number resp_small[1024]
    int RESP_SMALL
    void resp_fill_small() noexcept
    Py_ssize_t resp_put_number(char* out, long long value) noexcept
    const char* resp_quick_length(const char* p, const char* end, Py_ssize_t* length) noexcept
    bint resp_strict_number(const char* p, Py_ssize_t size, long long* number) noexcept
    object word_text(const char* p, Py_ssize_t size)
    object name_text(const char* p, Py_ssize_t size)
    PyObject* resp_word_pointer "word_text"(const char* p, Py_ssize_t size) except NULL
    PyObject* resp_name_pointer "name_text"(const char* p, Py_ssize_t size) except NULL
    list resp_new_list(Py_ssize_t capacity)
    int resp_append(PyObject* items, PyObject* item) except -1
    const char* resp_ascii_text(object text, Py_ssize_t* size) noexcept
    char* resp_extend(object array, Py_ssize_t size) except NULL
    int resp_split_word(
        const char** at, const char* end, char* out, Py_ssize_t* size
    ) noexcept


cdef check_layouts():
    """resp_bytes.h grows lists and bytearrays through their fields. Python must see the result."""
    cdef bytearray array = bytearray()
    cdef list words = resp_new_list(1)
    for _ in range(2):  # each grows once within its memory, and once beyond it
        memcpy(resp_extend(array, 2), b"ab", 2)
        resp_append(<PyObject*> words, resp_word_pointer(b"ab", 2))
    if array != b"abab" or words != ["ab", "ab"]:
        raise ImportError("pyraft-fast cannot fill lists and bytearrays; use a supported CPython")


check_layouts()
resp_fill_small()

include "_resp_inbox.pxi"
include "_resp_request.pxi"
include "_resp_reply.pxi"
include "_resp_encode.pxi"
