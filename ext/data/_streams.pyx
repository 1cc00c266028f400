# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The entries of a stream, stored as bytes.

As a tuple of Python objects, an event with four short fields takes 400 bytes. In msgpack it takes
65. So entries are kept in blocks of bytes (`_streams_block.pxi`), and a read decodes only those
that it returns. The newest block is no exception, so streams of all sizes run the same code.

Outside this module, an id is the int `milliseconds << 64 | sequence`, and an entry is the tuple
`(id, field, value, ...)`. With `keeps_raw`, long binary words are returned as raw texts, which
only built-in commands may see (`_raw_text.pyx`).

Only the last block is ever changed, by appending. Removing entries replaces their block with a new
one. Copies of a stream can therefore share all blocks but the last.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from cpython.long cimport PyLong_AsUnsignedLongLongMask
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM
from libc.stdint cimport UINT32_MAX, uint32_t, uint64_t
from libc.string cimport memcpy

from pyraft_fast._native._raw_text cimport RAW_BYTES_MIN, long_word

from pyraft_fast._native._entry import packb, unpackb

cdef enum:
    ID_CHARS_MAX = 41  # two numbers of 20 digits, and a hyphen

cdef struct Id:
    uint64_t ms
    uint64_t sequence

cdef struct Position:  # of an entry; after the last one, `block` is the number of blocks
    Py_ssize_t block
    Py_ssize_t index


cdef inline Id split_id(object entry_id) except *:
    return Id(entry_id >> 64, PyLong_AsUnsignedLongLongMask(entry_id))


cdef inline object join_id(Id halves):
    return <object> halves.ms << 64 | <object> halves.sequence


cdef inline bint is_lower(Id one, Id other) noexcept:
    return one.ms < other.ms or (one.ms == other.ms and one.sequence < other.sequence)


def shown_id(entry_id, /):
    """Return an id as clients see it, such as "1700000000000-3"."""
    cdef Id halves = split_id(entry_id)
    cdef char text[ID_CHARS_MAX]
    cdef char* end = text + <int> ID_CHARS_MAX
    cdef char* start = prepend_digits(end, halves.sequence) - 1
    start[0] = b"-"
    start = prepend_digits(start, halves.ms)
    return word_text(start, end - start)


cdef inline char* prepend_digits(char* start, uint64_t number) noexcept:
    while True:
        start -= 1
        start[0] = c"0" + number % 10
        number //= 10
        if number == 0:
            return start


include "_streams_block.pxi"

cdef object ID_END = <object> 1 << 128


@cython.final
@cython.no_gc  # blocks refer to nothing
cdef class StreamEntries:
    """Entries in the order of their ids. No block is empty, and `size` counts all entries."""

    def __cinit__(self):
        self.blocks = []

    def copy(self, /):
        """Return a copy, in a time that depends only on the number of blocks."""
        cdef StreamEntries twin = StreamEntries()
        twin.blocks = self.blocks[:]
        twin.size = self.size
        if twin.blocks:
            twin.blocks.append(without_entries(twin.blocks.pop(), 0, 0))
        return twin

    # Undoing

    def mark(self, /):
        """Return a mark for `rewind`, in constant time. It follows the changes until `unmark`."""
        last = self.blocks[len(self.blocks) - 1] if self.blocks else ()
        self.marked = [self.blocks, len(self.blocks), last, len(last), self.size]
        return self.marked

    def unmark(self, /):
        self.marked = None

    def rewind(self, list mark not None, /):
        """Go back to the entries that the stream had at a mark."""
        self.blocks, block_count, last, last_count, self.size = mark
        del self.blocks[block_count:]
        if block_count:
            self.blocks[block_count - 1] = without_entries(last, last_count, len(last))

    # Reads

    def first(self, /):
        """Return the oldest entry, with raw texts. Raises IndexError if there is none."""
        return entry_at(block_at(self, 0), 0, True)

    def last(self, /):
        """Return the newest entry, with raw texts. Raises IndexError if there is none."""
        cdef EntryBlock block = block_at(self, len(self.blocks) - 1)
        return entry_at(block, block.count - 1, True)

    def first_id(self, /):
        """Return the lowest id, or 0 if there are no entries."""
        return join_id(id_at(block_at(self, 0), 0)) if self.blocks else 0

    def between(self, start, stop, Py_ssize_t count, bint keeps_raw, /):
        """Return the first `count` entries with `start` <= id < `stop`."""
        cdef Position at = find(self, start), end = find(self, stop)
        cdef EntryBlock block
        cdef list found = []
        while len(found) < count and is_before(at, end):
            block = block_at(self, at.block)
            found.append(entry_at(block, at.index, keeps_raw))
            at.index += 1
            if at.index == block.count:
                at = Position(at.block + 1, 0)
        return found

    def between_back(self, start, stop, Py_ssize_t count, bint keeps_raw, /):
        """Return the last `count` entries with `start` <= id < `stop`, newest first."""
        cdef Position first = find(self, start), at = find(self, stop)
        cdef list found = []
        while len(found) < count and is_before(first, at):
            if at.index == 0:
                at = Position(at.block - 1, block_at(self, at.block - 1).count)
            at.index -= 1
            found.append(entry_at(block_at(self, at.block), at.index, keeps_raw))
        return found

    def count_after(self, entry_id, Py_ssize_t count_max, /):
        """Count the entries with a higher id, up to `count_max`, without decoding them."""
        cdef Position at = find(self, entry_id + 1)
        cdef Py_ssize_t count = -at.index
        while count < count_max and at.block < len(self.blocks):
            count += block_at(self, at.block).count
            at.block += 1
        return min(count, count_max)

    # Writes

    def append(self, entry_id, list words not None, bint starts_block, /):
        """Add an entry, whose id must be higher than all others."""
        cdef Id halves = split_id(entry_id)
        cdef bytes encoded = packb([halves.ms, halves.sequence, len(words)] + words)
        if starts_block:
            self.blocks.append(EntryBlock(encoded))
        else:
            add_entries(block_at(self, len(self.blocks) - 1), encoded)
        self.size += 1

    def append_block(self, EntryBlock block not None, /):
        """Add a block, whose ids must be higher than all others."""
        self.blocks.append(block)
        self.size += block.count

    def remove(self, entry_id, /):
        """Remove an entry. Returns the number that its block had, or -1 if there is no such id."""
        cdef Position at = find(self, entry_id)
        if at.block == len(self.blocks):
            return -1
        cdef EntryBlock block = block_at(self, at.block)
        if is_lower(split_id(entry_id), id_at(block, at.index)):
            return -1

        leave_marked_blocks(self)
        if block.count == 1:
            del self.blocks[at.block]
        else:
            self.blocks[at.block] = without_entries(block, at.index, at.index + 1)
        self.size -= 1
        return at.block

    def trim(self, length, least_id, bint whole, Py_ssize_t limit, /):
        """Remove the oldest entries, down to `length` or, if that is None, up to `least_id`.

        With `whole`, only whole blocks are removed. A nonzero `limit` caps the number of entries
        removed. Returns that number.
        """
        cdef Py_ssize_t removed = 0, removed_blocks = 0, surplus
        cdef EntryBlock block
        for block in self.blocks:
            if length is None:
                surplus = count_lower(block, split_id(least_id))
            else:
                surplus = self.size - removed - <Py_ssize_t> length
            if surplus <= 0 or (limit and removed + block.count > limit):
                break
            if surplus < block.count:
                if not whole:
                    leave_marked_blocks(self)
                    self.blocks[removed_blocks] = without_entries(block, 0, surplus)
                    removed += surplus
                break
            removed += block.count
            removed_blocks += 1

        if removed_blocks:
            leave_marked_blocks(self)
            del self.blocks[:removed_blocks]
        self.size -= removed
        return removed


cdef inline int leave_marked_blocks(StreamEntries entries) except -1:
    """Call this before a block is removed or replaced. A mark's list may only grow."""
    if entries.marked is not None and entries.marked[0] is entries.blocks:
        entries.blocks = entries.blocks[:]
    return 0


cdef inline EntryBlock block_at(StreamEntries entries, Py_ssize_t number):
    # A program's thread may read a stream while the log trims it, so the bounds are checked.
    if not 0 <= number < len(entries.blocks):
        raise IndexError("the stream has no such block")
    return entries.blocks[number]


cdef inline bint is_before(Position one, Position other) noexcept:
    return one.block < other.block or (one.block == other.block and one.index < other.index)


cdef Position find(StreamEntries entries, object entry_id) except *:
    """Find the first entry with this id or a higher one."""
    cdef Py_ssize_t low = 0, high = len(entries.blocks)
    if high == 0 or entry_id >= ID_END:
        return Position(high, 0)
    cdef Id wanted = split_id(entry_id)

    # Bisect for the last block that starts at or before the id. Consumers mostly ask for the newest
    # entries, so the first probe is at the end.
    cdef Py_ssize_t probe = high - 1
    while high - low > 1:
        if is_lower(wanted, id_at(block_at(entries, probe), 0)):
            high = probe
        else:
            low = probe
        probe = (low + high) // 2

    cdef EntryBlock block = block_at(entries, low)
    cdef Py_ssize_t index = count_lower(block, wanted)
    return Position(low, index) if index < block.count else Position(low + 1, 0)
