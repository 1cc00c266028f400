# cython: language_level=3, auto_pickle=False, autotestdict=False
"""A ring buffer of records in shared memory, for one writing and one reading process.

The ring manages space and visibility, and says which side must be woken. It treats records as
opaque and never blocks: a full ring refuses, and an empty one returns nothing. The kernel frees the
memory when both processes have exited.

Page 0 holds the control words (ring_atomics.h). The data area holds 8-byte aligned frames of u32
length, u32 flags and the bytes. Frames are contiguous, so that they can be read in place; a PAD
frame fills the end if the next would wrap. A record above a quarter of the ring is split into
FIRST, MIDDLE ... and LAST frames, and may be larger than the ring. There is also a notice: the
writer's latest three words, which the reader can look up at any time.

`head` counts the bytes ever written, and `tail` those ever released. A position's offset in the
data area is its remainder by the size. Here a ring of 4096 bytes has wrapped around once:

    offset  0           608             2400        3200        3896    4096
            |  frame C  |     free      |  frame A  |  frame B  |  PAD  |
                        ^               ^           ^
                   head = 4704     tail = 2400   _taken = 3200

C has 600 bytes and did not fit into the last 200. The reader has taken A, and may still be using
it in place. So the writer has 1792 bytes free, and gets A's 800 only when `release` moves the tail
up to `_taken`. The reader's loop is `take`, use the records, `release`, and `sleep` if it is idle.

At all times tail <= head <= tail + size, with whole frames between them. Positions are multiples of
8 and only grow. Shared values are checked against these rules, and lengths are read once, so a
faulty process causes an InvariantError rather than a wild read. The file is sealed against
shrinking, so accesses cannot fault either.
"""

cimport cython
import fcntl
import os

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_FillInfo, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memset
from posix.mman cimport MAP_FAILED, MAP_SHARED, PROT_READ, PROT_WRITE, mmap, munmap
from posix.unistd cimport close as close_fd, getpid

from pyraft_fast.errors import InvariantError
from pyraft_fast._base.limits import RING_BYTES as _RING_BYTES

include "limits.pxi"

cdef extern from "huge_pages.h":
    void use_huge_pages(const void* data, size_t size) noexcept

cdef extern from "ring_atomics.h" nogil:
    const int RING_DEBUG
    uint64_t ring_load_position(const uint64_t* word)
    void ring_store_position(uint64_t* word, uint64_t value)
    uint32_t ring_load_once(const uint32_t* word)
    uint32_t ring_load_flag(const uint32_t* word)
    void ring_store_flag(uint32_t* word, uint32_t value)
    uint32_t ring_exchange_flag(uint32_t* word, uint32_t value)
    void ring_fence()
    void ring_write_notice(ring_control* control, const uint64_t* words)
    int ring_read_notice(const ring_control* control, uint64_t* words)
    uint64_t ring_forks
    int ring_count_forks()
    void ring_forked()

cdef enum:
    FRAME_BYTES = 8  # length and flags before each frame's bytes
    LAYOUT_VERSION = 3
    COPIED_BYTES_MAX = 448  # such a record is quicker to copy than to make a view of
    WHOLE = 0
    FIRST = 1
    MIDDLE = 2
    LAST = 3
    PAD = 4
    POISON = 0xDB

cdef uint64_t MAGIC = 0x676E697274666172  # "raftring" in memory
cdef uint64_t SIZE_MAX = 1 << 31  # `writer_waits` has 32 bits

DEBUG = bool(RING_DEBUG)
SIZE_MIN = 4096

if ring_count_forks():
    raise MemoryError("no room to be told of forks")
os.register_at_fork(after_in_child=lambda: ring_forked())  # our own forks run no C handlers


cdef inline uint64_t align8(uint64_t length) noexcept nogil:
    return (length + 7) & ~<uint64_t>7


include "_shared_memory.pxi"


cdef int _check_layout(_Mapping mapping) except -1:
    cdef ring_control* control = <ring_control*> mapping.base
    cdef uint64_t size = control.size
    cdef uint64_t head = control.head
    cdef uint64_t tail = control.tail
    if control.magic != MAGIC or control.version != LAYOUT_VERSION:
        raise InvariantError(f"no ring: magic {control.magic:#x}, version {control.version}")
    if size + CONTROL_BYTES != mapping.length or size & (size - 1):
        raise InvariantError(f"ring of {size} bytes in a mapping of {mapping.length}")
    if head < tail or head - tail > size or head & 7 or tail & 7:
        raise InvariantError(f"ring: head {head}, tail {tail}, size {size}")
    return 0


@cython.final
cdef class Ring:
    """One side of a ring, used either for writing or for reading. Not thread-safe.

    Views from `take` are invalid after `release`, because the writer overwrites their bytes (debug
    builds poison them at once). After `close`, the memory stays mapped until all views are gone. In
    a forked child, every method but `close` raises.
    """

    def __cinit__(self):
        self._control = NULL
        self._fd = -1

    def __init__(self):
        raise TypeError("use Ring.create() or Ring.attach()")

    def __dealloc__(self):
        self._control = NULL
        if self._fd >= 0:
            close_fd(self._fd)  # the module `os` may be gone when the interpreter ends

    @staticmethod
    def create(size=_RING_BYTES):
        """A new, empty ring of `size` bytes, a power of two of at least 4096.

        Raises InvariantError for another size and OSError when there is no memory.
        """
        if not SIZE_MIN <= size <= SIZE_MAX or size & (size - 1):
            raise InvariantError(f"a ring cannot have {size} bytes")
        cdef uint64_t size_bytes = size
        fd = make_memory("ring", CONTROL_BYTES + size)
        try:
            mapping = _Mapping(fd, CONTROL_BYTES + size)
        except BaseException:
            os.close(fd)
            raise

        cdef ring_control* control = <ring_control*> (<_Mapping> mapping).base
        control.size = size_bytes
        control.version = LAYOUT_VERSION
        control.magic = MAGIC
        return _ring_over(fd, mapping)

    @staticmethod
    def attach(fd, /):
        """Open the other side of the ring in `fd`.

        The caller keeps `fd`, which is duplicated. Raises InvariantError if it is not a ring or is
        not sealed against shrinking.
        """
        own = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 3)
        try:
            mapping = map_memory("ring", fd, own, SIZE_MIN)
            _check_layout(mapping)
        except BaseException:
            os.close(own)
            raise
        return _ring_over(own, mapping)

    @property
    def fd(self):
        """The descriptor of the shared memory, for the process that is to attach; -1 if closed."""
        return self._fd

    @property
    def size(self):
        """Bytes of the data area."""
        return self._size

    def stats(self):
        """This side's counters. `used` is in bytes."""
        self._alive()
        used = ring_load_position(&self._control.head) - ring_load_position(&self._control.tail)
        return {
            "published": self._published,
            "full_seen": self._full_seen,
            "wakes": self._wakes,
            "taken": self._records_taken,
            "room_wakes": self._space_wakes,
            "used": used,
        }

    def close(self):
        """Close the descriptor. The memory is unmapped once no view needs it."""
        self._control = NULL
        self._data = NULL
        self._view = None
        self._mapping = None
        self._partial = None
        self._assembly = None
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    cdef int _alive(self) except -1:
        if self._control == NULL:
            raise InvariantError("the ring is closed")
        if ring_forks != self._forks:  # asking for the process id is a system call
            raise InvariantError(f"the ring belongs to process {self._pid}, before the fork")
        return 0

    # The writing half

    cpdef bint publish(self, record) except -1:
        """Write one record, and return whether all of it is in the ring.

        After False, the reader will wake the writer when there is room. A large record may be
        partly written, so keep calling with the same object until the result is True. Raises
        InvariantError for an empty or oversized record, a different one in between, or a corrupt
        control page.
        """
        self._alive()
        cdef Py_buffer buffer
        cdef bint whole
        if self._partial is not None and self._partial is not record:
            raise InvariantError(f"another record before the rest of one, at {self._offset} bytes")

        PyObject_GetBuffer(record, &buffer, PyBUF_SIMPLE)
        try:
            if not 0 < buffer.len <= RECORD_BYTES_MAX:
                raise InvariantError(f"a record of {buffer.len} bytes")
            if self._partial is not None and buffer.len != self._partial_bytes:
                raise InvariantError(f"a record changed from {self._partial_bytes} bytes")
            if self._offset == 0 and FRAME_BYTES + align8(buffer.len) <= self._size // 4:
                whole = self._put(WHOLE, <const unsigned char*> buffer.buf, buffer.len)
            else:
                whole = self._put_fragments(<const unsigned char*> buffer.buf, buffer.len)
            if self._offset and not whole:
                self._partial, self._partial_bytes = record, buffer.len
        finally:
            PyBuffer_Release(&buffer)

        if whole:
            self._partial = None
            self._offset = 0
            self._published += 1
        else:
            self._full_seen += 1
        return whole

    cpdef bint wake_needed(self) except -1:
        """Whether the reader is asleep and must be woken. Call once per turn, after publishing."""
        self._alive()
        # The fence pairs with the one in `sleep`. Clearing the flag makes one wake-up per sleep.
        ring_fence()
        if ring_load_flag(&self._control.reader_sleeps) == 0:
            return False
        if ring_exchange_flag(&self._control.reader_sleeps, 0) == 0:
            return False
        self._wakes += 1
        return True

    cpdef post(self, uint64_t first, uint64_t second, uint64_t third):
        """Replace the three words of the notice atomically."""
        self._alive()
        cdef uint64_t[3] words = [first, second, third]
        ring_write_notice(self._control, words)
        ring_fence()  # visible before any message that depends on them

    def add_received(self, uint64_t count, /):
        """Say that this process has read `count` more bytes from the pipe beside the ring."""
        self._alive()
        self._received += count
        ring_store_position(&self._control.received, self._received)

    cdef int _put_fragments(self, const unsigned char* data, Py_ssize_t length) except -1:
        cdef uint64_t chunk, rest, contiguous
        cdef uint32_t flags
        while self._offset < length:
            rest = <uint64_t> (length - self._offset)
            chunk = min(rest, self._size // 4 - FRAME_BYTES)
            contiguous = self._size - (self._head & (self._size - 1))
            if contiguous > FRAME_BYTES:  # up to the end rather than padding
                chunk = min(chunk, contiguous - FRAME_BYTES)
            flags = FIRST if self._offset == 0 else LAST if chunk == rest else MIDDLE
            if not self._put(flags, data + self._offset, chunk):
                return 0
            self._offset += <Py_ssize_t> chunk
        return 1

    cdef int _put(self, uint32_t flags, const unsigned char* data, uint64_t length) except -1:
        """Write one frame, after a PAD if it would wrap. Returns 0 if there is no room."""
        cdef uint64_t frame = FRAME_BYTES + align8(length)
        cdef uint64_t at = self._head & (self._size - 1)
        cdef uint64_t contiguous = self._size - at
        cdef uint64_t pad = contiguous if frame > contiguous else 0
        if not self._ensure_space(pad + frame):
            return 0

        if pad:
            self._put_header(at, <uint32_t> (pad - FRAME_BYTES), PAD)
            at = 0
        self._put_header(at, <uint32_t> length, flags)
        memcpy(self._data + at + FRAME_BYTES, data, length)

        # The head moves last, so the reader never sees a frame that is half written.
        self._head += pad + frame
        ring_store_position(&self._control.head, self._head)
        return 1

    cdef void _put_header(self, uint64_t at, uint32_t length, uint32_t flags) noexcept:
        cdef uint32_t* header = <uint32_t*> (self._data + at)
        header[0] = length
        header[1] = flags

    cdef int _ensure_space(self, uint64_t need) except -1:
        """Return 1 if `need` bytes are free.

        Otherwise ask to be woken when half the ring is free. Asking for less would wake this
        process for every record.
        """
        # The tail only grows, so an old reading of it can only underestimate the free space.
        if self._size - (self._head - self._tail_seen) < need:
            self._load_tail()
            if self._size - (self._head - self._tail_seen) < need:
                # Ask first, and then look once more. The reader may have released everything just
                # before it could see the flag, and then nothing would ever wake us.
                self._waiting = True
                ring_store_flag(&self._control.writer_waits, <uint32_t> (self._size // 2))
                ring_fence()
                self._load_tail()
                if self._size - (self._head - self._tail_seen) < need:
                    return 0

        if self._waiting:
            self._waiting = False
            ring_store_flag(&self._control.writer_waits, 0)
        return 1

    cdef int _load_tail(self) except -1:
        cdef uint64_t tail = ring_load_position(&self._control.tail)
        if tail < self._tail_seen or tail > self._head or tail & 7:
            raise InvariantError(
                f"ring: tail {tail} after {self._tail_seen}, head {self._head}, size {self._size}"
            )
        self._tail_seen = tail
        return 0

    # The reading half

    cpdef list take(self, Py_ssize_t bytes_max):
        """Read at least one frame if there is any, and then up to `bytes_max` bytes of records.

        Records may be views into the ring, which are valid until `release`. The
        list may be empty after consuming part of a large record, so always call `release`, or the
        writer may wait forever. Corruption raises InvariantError, once the good records before it
        have been returned.
        """
        self._alive()
        cdef list records = []
        cdef uint64_t head = self._load_head()
        cdef uint64_t start = self._taken

        try:
            while self._taken != head:
                self._take_frame(head, records)
                if <Py_ssize_t> (self._taken - start) >= bytes_max:
                    break
        except InvariantError:
            if not records:
                raise

        self._records_taken += <uint64_t> len(records)
        return records

    cpdef bint release(self) except -1:
        """Free the space of all taken frames. Returns whether the writer must be woken."""
        self._alive()
        cdef uint64_t free
        cdef uint32_t wanted
        if self._taken == self._tail:
            return False

        if RING_DEBUG:
            self._poison()
        self._tail = self._taken
        ring_store_position(&self._control.tail, self._tail)

        # The fence pairs with the one in `_ensure_space`: we see its flag, or it sees our tail.
        ring_fence()
        wanted = ring_load_flag(&self._control.writer_waits)
        if wanted == 0:
            return False
        free = self._size - (self._load_head() - self._tail)
        if free < wanted or ring_exchange_flag(&self._control.writer_waits, 0) == 0:
            return False
        self._space_wakes += 1
        return True

    cpdef tuple posted(self):
        """The words on the notice, zeros at first; None while they are being changed."""
        self._alive()
        cdef uint64_t[3] words
        if not ring_read_notice(self._control, words):
            return None
        # Every read under a lease asks, and the words change only once per tick or entry.
        if self._notice is None or memcmp(words, self._notice_words, sizeof(words)):
            self._notice = words[0], words[1], words[2]
            memcpy(self._notice_words, words, sizeof(words))
        return self._notice

    cpdef uint64_t received(self) except? 0:
        """How many bytes the writer has read from the pipe beside the ring."""
        self._alive()
        return ring_load_position(&self._control.received)

    cpdef bint sleep(self) except -1:
        """Announce that the reader will sleep.

        Returns False if it should take records instead. Raises InvariantError if taken space was
        not released, since the writer may be waiting for it.
        """
        self._alive()
        if self._taken != self._tail:
            raise InvariantError(f"sleep before release of {self._taken - self._tail} bytes")
        if self._load_head() != self._taken:
            return False

        # A record may arrive between the check above and this flag. The writer would find the flag
        # clear and wake nobody, so we must look again after setting it.
        ring_store_flag(&self._control.reader_sleeps, 1)
        ring_fence()
        if self._load_head() != self._taken:
            ring_store_flag(&self._control.reader_sleeps, 0)
            return False
        return True

    cdef uint64_t _load_head(self) except? 0:
        cdef uint64_t head = ring_load_position(&self._control.head)
        if head < self._head_seen or head - self._tail > self._size or head & 7:
            raise InvariantError(
                f"ring: head {head} after {self._head_seen}, tail {self._tail}, size {self._size}"
            )
        self._head_seen = head
        return head

    cdef int _take_frame(self, uint64_t head, list records) except -1:
        cdef uint64_t at = self._taken & (self._size - 1)
        cdef const uint32_t* header = <const uint32_t*> (self._data + at)
        cdef uint64_t length = ring_load_once(header)
        cdef uint32_t flags = ring_load_once(header + 1)
        cdef uint64_t frame = FRAME_BYTES + align8(length)
        cdef uint64_t contiguous = self._size - at

        cdef bint begins = flags == WHOLE or flags == FIRST
        cdef bint good = flags <= PAD and frame <= contiguous and frame <= head - self._taken
        if flags == PAD:
            good = good and frame == contiguous
        else:
            good = good and length > 0 and begins == (self._assembly is None)
            good = good and frame <= self._size // 4
        if not good:
            raise InvariantError(
                f"ring: frame of {length} bytes, flags {flags}, at {self._taken}, head {head}, "
                f"size {self._size}, {'inside' if self._assembly is not None else 'no'} record"
            )

        at += FRAME_BYTES
        if flags == WHOLE and length <= COPIED_BYTES_MAX:
            records.append(PyBytes_FromStringAndSize(<char*> self._data + at, <Py_ssize_t> length))
        elif flags == WHOLE:
            records.append(self._view[at : at + length])
        elif flags != PAD:
            self._assemble(flags, self._data + at, <Py_ssize_t> length, records)
        self._taken += frame
        return 0

    cdef int _assemble(
        self, uint32_t flags, const unsigned char* data, Py_ssize_t length, list records
    ) except -1:
        cdef char* buffer
        if flags == FIRST:  # pages that are never written take no memory
            self._assembly = PyBytes_FromStringAndSize(NULL, RECORD_BYTES_MAX)
            self._assembled = 0
            use_huge_pages(PyBytes_AS_STRING(self._assembly), RECORD_BYTES_MAX)
        if length > RECORD_BYTES_MAX - self._assembled:
            raise InvariantError(f"ring: a record passes {self._assembled + length} bytes")

        buffer = PyBytes_AS_STRING(self._assembly)
        memcpy(buffer + self._assembled, data, <size_t> length)
        self._assembled += length
        if flags == LAST:
            records.append(memoryview(self._assembly)[: self._assembled])
            self._assembly = None
        return 0

    cdef void _poison(self) noexcept:
        """Debug builds: make use of a view after `release` visible."""
        cdef uint64_t at = self._tail & (self._size - 1)
        cdef uint64_t count = self._taken - self._tail
        cdef uint64_t first = min(count, self._size - at)
        memset(self._data + at, POISON, first)
        memset(self._data, POISON, count - first)


cdef Ring _ring_over(int fd, _Mapping mapping):
    """A Ring over a mapping whose control page is good; owns `fd`."""
    cdef Ring ring = Ring.__new__(Ring)
    ring._fd = fd
    ring._pid = getpid()
    ring._forks = ring_forks
    ring._mapping = mapping
    ring._view = memoryview(mapping)
    ring._control = <ring_control*> mapping.base
    ring._data = mapping.base + CONTROL_BYTES
    ring._size = ring._control.size
    ring._received = ring_load_position(&ring._control.received)
    ring._head = ring._head_seen = ring_load_position(&ring._control.head)
    ring._tail = ring._tail_seen = ring._taken = ring_load_position(&ring._control.tail)
    return ring
