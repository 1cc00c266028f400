# The mark that names a machine's running command; see `_ipc.call_mark`. Included by _system.pyx.

cimport cython
from libc.stdint cimport uint8_t
from libc.string cimport memcpy

cdef extern from "Python.h":
    const char* PyUnicode_AsUTF8AndSize(object text, Py_ssize_t* size) except NULL

cdef extern from *:
    void store_last "__atomic_store_n"(uint64_t* place, uint64_t value, int order) noexcept
    const int RELEASE "__ATOMIC_RELEASE"

cdef enum:
    COMMAND_BYTES_MAX = 231

cdef struct MarkFields:  # as they lie in the file
    uint32_t has_crashed  # first, for `report_crashes`
    uint32_t ran_ms
    uint32_t limit_ms
    uint32_t checksum
    uint8_t command_bytes
    char command[COMMAND_BYTES_MAX]
    uint64_t serial  # of the call; it is written last, and is 0 between calls
    uint64_t term

MARK_BYTES = sizeof(MarkFields)


@cython.final
@cython.no_gc
cdef class CallMark:
    """Reads and writes the mark in `memory`. Raises ValueError if that is too short."""

    def __cinit__(self, memory):
        PyObject_GetBuffer(memory, &self.view, PyBUF_WRITABLE)
        if self.view.len < <Py_ssize_t> sizeof(MarkFields):
            raise ValueError(f"a mark needs {MARK_BYTES} bytes")
        self.memory = memory

    def __dealloc__(self):
        PyBuffer_Release(&self.view)

    cpdef set(self, uint64_t serial, str command, uint32_t checksum, uint32_t limit_ms):
        """Name the call that begins. A long command is cut short."""
        cdef MarkFields* fields = <MarkFields*> self.view.buf
        cdef Py_ssize_t size
        cdef const char* text = PyUnicode_AsUTF8AndSize(command, &size)
        fields.has_crashed = fields.ran_ms = 0
        fields.limit_ms, fields.checksum = limit_ms, checksum
        fields.command_bytes = min(size, COMMAND_BYTES_MAX)
        memcpy(fields.command, text, fields.command_bytes)
        store_last(&fields.serial, serial, RELEASE)

    cpdef clear(self):
        """The call has ended."""
        (<MarkFields*> self.view.buf).serial = 0

    def read(self):
        """Return the serial number, command, checksum, `ran_ms`, `limit_ms` and `has_crashed`."""
        cdef MarkFields fields = (<MarkFields*> self.view.buf)[0]
        cdef bytes command = fields.command[: min(fields.command_bytes, COMMAND_BYTES_MAX)]
        return (
            fields.serial, command.decode(errors="replace"), fields.checksum, fields.ran_ms,
            fields.limit_ms, fields.has_crashed != 0,
        )

    def set_ran_ms(self, uint32_t ran_ms):
        """Record for how long the call has run."""
        (<MarkFields*> self.view.buf).ran_ms = ran_ms

    cpdef uint64_t term(self) noexcept:
        """The newest term that consensus has reported."""
        return (<MarkFields*> self.view.buf).term

    def set_term(self, uint64_t term):
        """Report a term."""
        (<MarkFields*> self.view.buf).term = term
