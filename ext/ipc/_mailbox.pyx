# cython: language_level=3, auto_pickle=False, autotestdict=False
"""One batch in shared memory, which grows until the other process takes it.

A batch sent through a pipe is final, however long the receiver stays busy. A batch in the mailbox
keeps absorbing new commands, so the consumer gets everything at once and no command waits for the
next batch. A consumer that finds the mailbox empty is woken when it fills. Beside the batch there
is room for one request for a read index, and for a few short notes to and from other nodes.

    producer              mailbox                    consumer
                          EMPTY                      finds nothing, and asks to be woken
    put batch 7: a        FULL    7: a               is woken, but is not running yet
    add b, c              FULL    7: a b c
                          EMPTY                      takes batch 7, with three commands
    add d: NOT_ADDED      EMPTY
    put batch 8: d        FULL    8: d               needs no wake-up, since it has not asked

So batches grow with the load, and no timer holds back a lone command. The consumer must call `take`
until it gets None, because only that asks for the next wake-up. mailbox_atomics.h has the states
that keep the two sides from using the bytes at the same time.

The mailbox manages ownership and wake-ups. It treats the bytes as opaque and never blocks. Shared
values are read once and checked, so a faulty process causes an InvariantError rather than a wild
read. The kernel frees the memory when both processes have exited.
"""

cimport cython
import fcntl
import os

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_FillInfo, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.unicode cimport PyUnicode_AsUTF8AndSize, PyUnicode_DecodeUTF8
from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy
from posix.mman cimport MAP_FAILED, MAP_SHARED, PROT_READ, PROT_WRITE, mmap, munmap
from posix.unistd cimport close as close_fd

from pyraft_fast.errors import InvariantError
from pyraft_fast._base.limits import MAILBOX_BYTES as _SLOT_BYTES

include "limits.pxi"

cdef extern from "mailbox_atomics.h" nogil:
    const uint32_t SLOT_EMPTY, SLOT_FULL, SLOT_ADDING, SLOT_TAKING
    uint64_t mailbox_load_once(const uint64_t* word)
    uint32_t mailbox_state(const mailbox_control* control)
    int mailbox_claim(mailbox_control* control, uint32_t claimed)
    void mailbox_leave(mailbox_control* control, uint32_t state)
    void mailbox_ask(mailbox_control* control)
    int mailbox_take_asked(mailbox_control* control)
    int mailbox_put_read(mailbox_control* control, uint64_t request)
    uint64_t mailbox_take_read(mailbox_control* control)
    const Py_ssize_t SHORT_NOTE_BYTES
    const uint64_t QUEUE_NOTES
    uint64_t queue_load(const uint64_t* counter)
    void queue_store(uint64_t* counter, uint64_t value)
    uint8_t queue_load_length(const uint8_t* length)

cdef uint64_t MAGIC = 0x746F6C7374666172  # "raftslot" in memory

cdef enum:
    _NOT_ADDED, _ADDED, _ADDED_WAKE

NOT_ADDED, ADDED, ADDED_WAKE = _NOT_ADDED, _ADDED, _ADDED_WAKE


include "_shared_memory.pxi"


@cython.final
cdef class Mailbox:
    """One side of a mailbox, used either for producing or for consuming. Not thread-safe."""

    def __cinit__(self):
        self._control = NULL
        self._fd = -1

    def __init__(self):
        raise TypeError("use Mailbox.create() or Mailbox.attach()")

    def __dealloc__(self):
        self._control = NULL
        if self._fd >= 0:
            close_fd(self._fd)  # the module `os` may be gone when the interpreter ends

    @staticmethod
    def create(size=_SLOT_BYTES):
        """A new, empty mailbox for batches of up to `size` bytes.

        Raises InvariantError for a size that is not positive and OSError without memory.
        """
        if size <= 0:
            raise InvariantError(f"a slot cannot have {size} bytes")
        fd = make_memory("slot", CONTROL_BYTES + size)
        try:
            mailbox = _mailbox_over(fd, _Mapping(fd, CONTROL_BYTES + size))
        except BaseException:
            os.close(fd)
            raise
        mailbox._control.size = size
        mailbox._control.magic = MAGIC
        mailbox_ask(mailbox._control)  # the first batch must wake the consumer
        return mailbox

    @staticmethod
    def attach(fd, /):
        """Open the other side of the mailbox in `fd`.

        The caller keeps `fd`, which is duplicated. Raises InvariantError if it is not a mailbox or
        is not sealed against shrinking.
        """
        own = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 3)
        try:
            mapping = map_memory("slot", fd, own, 1)
            _check_mailbox(mapping)
        except BaseException:
            os.close(own)
            raise
        return _mailbox_over(own, mapping)

    @property
    def fd(self):
        """The descriptor of the shared memory, for the process that is to attach; -1 if closed."""
        return self._fd

    @property
    def size(self):
        """Bytes that a batch may have."""
        return self._size

    def close(self):
        """Close the descriptor and unmap the memory."""
        self._control = NULL
        self._data = NULL
        self._mapping = None
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    cdef int _alive(self) except -1:
        if self._control == NULL:
            raise InvariantError("the slot is closed")
        return 0

    # The producer

    cpdef int put(self, uint64_t start, uint64_t number, uint64_t count, payload) except -1:
        """Store a new batch.

        Returns NOT_ADDED if the previous one is still there or this one is too large, and
        ADDED_WAKE if the consumer must be woken.
        """
        self._alive()
        cdef Py_buffer view
        PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
        try:
            if mailbox_state(self._control) != SLOT_EMPTY or <uint64_t> view.len > self._size:
                return _NOT_ADDED

            # An empty mailbox belongs to the producer, so there is nothing to claim.
            self._control.start = start
            self._control.number = number
            self._count = self._length = 0
            return self._append(count, &view)
        finally:
            PyBuffer_Release(&view)

    cpdef int add(self, uint64_t count, payload) except -1:
        """Add commands to the current batch.

        Returns NOT_ADDED if it was taken or is full, and ADDED_WAKE if the consumer tried to take
        it meanwhile and must be woken.
        """
        self._alive()
        cdef Py_buffer view
        PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
        try:
            if self._count + count > BATCH_COMMANDS_MAX:
                return _NOT_ADDED
            if <uint64_t> view.len > self._size - self._length:
                return _NOT_ADDED

            # This races with `take`, and exactly one side wins. So the commands either reach the
            # consumer with this batch, or stay with the caller.
            if not mailbox_claim(self._control, SLOT_ADDING):
                return _NOT_ADDED
            return self._append(count, &view)
        finally:
            PyBuffer_Release(&view)

    cdef int _append(self, uint64_t count, Py_buffer* view) except -1:
        """Append commands, and release the mailbox."""
        memcpy(self._data + self._length, view.buf, view.len)
        self._length += view.len
        self._count += count
        self._control.count = self._count
        self._control.length = self._length
        mailbox_leave(self._control, SLOT_FULL)
        return _ADDED_WAKE if mailbox_take_asked(self._control) else _ADDED

    cpdef bint put_read(self, uint64_t request) except -1:
        """Store a request for a read index, which is not 0. The consumer must then be woken.

        Returns False if the previous one is still there.
        """
        self._alive()
        return mailbox_put_read(self._control, request)

    cpdef bint put_outgoing(self, str nid, bytes note, uint64_t awaited) except -1:
        """Queue a note for node `nid`. The consumer must then be woken.

        Returns False if the note is too long, or the queue is full.
        """
        self._alive()
        return _put_note(&self._control.outgoing, nid, note, awaited)

    cpdef tuple take_incoming(self):
        """Remove the oldest note from another node. Returns (its id, the note, 0), or None."""
        self._alive()
        return _take_note(&self._control.incoming)

    # The consumer

    cpdef bint put_incoming(self, str nid, bytes note) except -1:
        """Like `put_outgoing`, for a note from node `nid`. The producer must then be woken."""
        self._alive()
        return _put_note(&self._control.incoming, nid, note, 0)

    cpdef tuple take_outgoing(self):
        """Remove the oldest note for another node. Returns `put_outgoing`'s arguments, or None."""
        self._alive()
        return _take_note(&self._control.outgoing)

    cpdef uint64_t take_read(self) except? 0:
        """Remove and return the request for a read index, or 0 if there is none."""
        self._alive()
        return mailbox_take_read(self._control)

    cpdef bytes take(self):
        """Remove the batch, set `start`, `number` and `count`, and return its payload.

        Returns None if the mailbox is empty or being added to; the producer then wakes this side.
        Raises InvariantError if the mailbox is corrupt.
        """
        self._alive()
        cdef mailbox_control* control = self._control
        cdef uint64_t length, count

        if not mailbox_claim(control, SLOT_TAKING):
            # Ask, and then try again. A batch that came just before we asked would wake nobody.
            mailbox_ask(control)
            if not mailbox_claim(control, SLOT_TAKING):
                return None
            # We have a batch after all, so withdraw the request.
            mailbox_take_asked(control)

        count = mailbox_load_once(&control.count)
        length = mailbox_load_once(&control.length)
        if length > self._size or count > BATCH_COMMANDS_MAX:
            raise InvariantError(
                f"{count} commands of {length} bytes in a slot of {self._size} bytes"
            )

        self.start, self.number, self.count = control.start, control.number, count
        payload = PyBytes_FromStringAndSize(<char*> self._data, <Py_ssize_t> length)
        mailbox_leave(control, SLOT_EMPTY)
        return payload


cdef bint _put_note(note_queue* queue, str nid, bytes note, uint64_t awaited) except -1:
    cdef Py_ssize_t nid_bytes, note_bytes = len(note)
    cdef const char* name = PyUnicode_AsUTF8AndSize(nid, &nid_bytes)
    cdef uint64_t put = queue_load(&queue.put)
    if nid_bytes + note_bytes > SHORT_NOTE_BYTES or put - queue_load(&queue.taken) >= QUEUE_NOTES:
        return False

    cdef short_note* place = &queue.notes[put % QUEUE_NOTES]
    place.awaited = awaited
    place.nid_bytes, place.note_bytes = <uint8_t> nid_bytes, <uint8_t> note_bytes
    memcpy(place.bytes, name, nid_bytes)
    memcpy(place.bytes + nid_bytes, <const char*> note, note_bytes)
    queue_store(&queue.put, put + 1)  # last, so that the reader never sees half a note
    return True


cdef tuple _take_note(note_queue* queue):
    cdef uint64_t taken = queue_load(&queue.taken)
    cdef uint64_t waiting = queue_load(&queue.put) - taken
    if waiting == 0:
        return None

    cdef short_note* place = &queue.notes[taken % QUEUE_NOTES]
    cdef Py_ssize_t nid_bytes = queue_load_length(&place.nid_bytes)
    cdef Py_ssize_t note_bytes = queue_load_length(&place.note_bytes)
    if waiting > QUEUE_NOTES or nid_bytes + note_bytes > SHORT_NOTE_BYTES:
        raise InvariantError(f"{waiting} notes in a queue, the first of {note_bytes} bytes")

    nid = PyUnicode_DecodeUTF8(place.bytes, nid_bytes, "replace")
    found = nid, PyBytes_FromStringAndSize(place.bytes + nid_bytes, note_bytes), place.awaited
    queue_store(&queue.taken, taken + 1)
    return found


cdef int _check_mailbox(_Mapping mapping) except -1:
    cdef mailbox_control* control = <mailbox_control*> mapping.base
    if control.magic != MAGIC or control.size + CONTROL_BYTES != mapping.length:
        raise InvariantError(f"no slot: magic {control.magic:#x}, size {control.size}")
    return 0


cdef Mailbox _mailbox_over(int fd, _Mapping mapping):
    """A Mailbox over a mapping whose control page is good or about to be; owns `fd`."""
    cdef Mailbox mailbox = Mailbox.__new__(Mailbox)
    mailbox._mapping = mapping
    mailbox._control = <mailbox_control*> mapping.base
    mailbox._data = mapping.base + CONTROL_BYTES
    mailbox._size = mapping.length - CONTROL_BYTES
    mailbox._fd = fd
    return mailbox
