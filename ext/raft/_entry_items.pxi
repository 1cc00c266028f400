# Encodes snapshot items as chunks. Included by _entry.pyx.
#
# A chunk is a msgpack array of items [key, code, value, deadline]. Each value is packed separately
# and embedded as bytes, so that it can nest as deeply as in the log.
#
# An item that is too large for a record is split into [key, code, part, deadline, number, more]
# items. Numbers start at 0, `more` is false in the last part, and only the first has a deadline.

cdef enum:
    ARRAY_HEAD_BYTES = 5  # the array header, always in its longest form and filled in last
    ITEM_BYTES_MAX = RECORD_BYTES_MAX - HEADER_BYTES - ARRAY_HEAD_BYTES
    AROUND_BYTES = 64  # an item's overhead, including a short code and deadline
    SHARE_MIN = 16  # a part must have at least 1/16 of an item's size for the value

SNAPSHOT_ITEM_BYTES_MAX = ITEM_BYTES_MAX


cdef int pack_item(
    Out* packed, Out* out, object key, object code, object value, object deadline
) except -1:
    """Append one item to `out`, using `packed` as scratch space for its value.

    Errors are those of packb on the value and then on the item, with positions to match.
    """
    pack(packed, value, 0)
    if packed.used > packed.limit:
        too_large(packed)
    put_byte(out, 0x94)
    out.place[1] = 0
    pack(out, key, 1)
    out.place[1] = 1
    pack(out, code, 1)
    put_binary(out, packed.data, packed.used)
    out.place[1] = 3
    pack(out, deadline, 1)
    if out.used > out.limit:
        too_large(out)
    return 0


@cython.final
cdef class Chunks:
    """Builds a snapshot's chunks from an iterable of (key, code, value, deadline).

    Items are consumed lazily, and one above `item_bytes_max` is split. Memory use is bounded by a
    chunk or an item of that size, plus one element of a value. For a store, see _snapshot.pyx.
    """

    cdef object items
    cdef Py_ssize_t bytes_max
    cdef Py_ssize_t item_bytes_max
    cdef bint busy
    cdef bint waits  # `item` is encoded, but did not fit in the previous chunk
    cdef Out packed  # the value of the item
    cdef Out item
    cdef Out chunk
    # The item that is being split, unless `long_value` is None
    cdef LongValue long_value
    cdef object key
    cdef object code
    cdef object deadline  # None after the first part
    cdef Py_ssize_t number  # of the part
    cdef Py_ssize_t part_bytes  # of the value in each part

    def __cinit__(
        self, items, Py_ssize_t bytes_max, /, *, Py_ssize_t item_bytes_max=ITEM_BYTES_MAX
    ):
        check(0 <= bytes_max <= RECORD_BYTES_MAX, "a chunk is a record", bytes_max)
        check(0 <= item_bytes_max <= ITEM_BYTES_MAX, "an item lies in a record", item_bytes_max)
        self.packed.limit = item_bytes_max
        self.item.limit = item_bytes_max
        self.chunk.limit = bytes_max + RECORD_BYTES_MAX  # never met: items are bounded
        self.bytes_max = bytes_max
        self.item_bytes_max = item_bytes_max
        self.items = iter(items)

    def __init__(self, items, bytes_max, /, *, item_bytes_max=ITEM_BYTES_MAX):
        """A payload has at most `bytes_max` bytes, unless it holds a single item."""

    def __dealloc__(self):
        drop(&self.packed)
        drop(&self.item)
        drop(&self.chunk)

    def take(self):
        """The next (number of items, payload); (0, b"") at the end.

        Raises SnapshotError naming the key that cannot be encoded, and what `items` raises. There
        are no more chunks then.
        """
        cdef Py_ssize_t count = 0
        # Stays set after an error. Encoding may run code of a list-like class that comes back here.
        check(not self.busy, "chunks are taken one by one, and none after an error")
        self.busy = True
        self.chunk.used = ARRAY_HEAD_BYTES
        while self.waits or self.encode_next():
            self.waits = True
            if count and self.chunk.used + self.item.used > self.bytes_max:
                break
            reserve(&self.chunk, self.item.used)
            memcpy(self.chunk.data + self.chunk.used, self.item.data, <size_t> self.item.used)
            self.chunk.used += self.item.used
            self.waits = False
            empty(&self.item)
            count += 1
        if count == 0:
            payload = b""
        else:
            self.chunk.data[0] = 0xDD
            put_be(self.chunk.data + 1, <u64> count, 4)
            payload = taken(&self.chunk)
        self.busy = False
        return count, payload

    cdef bint encode_next(self) except -1:
        """Put the bytes of the next item into `item`; False when there is none."""
        cdef PyObject* found
        if self.long_value is not None:
            self.encode_part()
            return True
        found = PyIter_Next(self.items)
        if found == NULL:
            return False
        item = <object> found
        Py_DECREF(item)  # `item` holds it, too
        key, code, value, deadline = item
        self.encode(key, code, value, deadline)
        return True

    cdef int encode(self, object key, object code, object value, object deadline) except -1:
        """Put the bytes of one item into `item`, or of its first part if it is too long."""
        try:
            pack_item(&self.packed, &self.item, key, code, value, deadline)
        except CommandError as error:
            if not (self.packed.full or self.item.full):
                self.refuse(key, error)
            self.begin_parts(key, code, value, deadline)
            self.encode_part()
        empty(&self.packed)
        return 0

    cdef int begin_parts(self, object key, object code, object value, object deadline) except -1:
        cdef Py_ssize_t around = 0, available
        empty(&self.packed)
        empty(&self.item)
        self.packed.full = self.item.full = False
        self.key, self.code, self.deadline = key, code, deadline
        self.number = 0
        self.long_value = LongValue()
        try:
            self.pack_around()
            around = self.item.used + AROUND_BYTES
            self.long_value.begin(value)
        except CommandError as error:
            self.refuse_part(error)
        empty(&self.item)
        available = self.item_bytes_max - around
        if available < self.item_bytes_max // SHARE_MIN:
            self.refuse_part(None)
        # Short parts need little memory. But each repeats the key, so long keys get longer parts.
        self.part_bytes = min(available, max(self.bytes_max, 2 * around))
        return 0

    cdef int pack_around(self) except -1:
        """Append the key, code and deadline to `item`."""
        self.item.place[1] = 0
        pack(&self.item, self.key, 1)
        self.item.place[1] = 1
        pack(&self.item, self.code, 1)
        self.item.place[1] = 3
        return pack(&self.item, self.deadline, 1)

    cdef int encode_part(self) except -1:
        """Put the bytes of the next part into `item`."""
        cdef LongValue value = self.long_value
        cdef bint more = False
        cdef Py_ssize_t size = 0
        try:
            more = value.fill(self.part_bytes)
            size = min(value.left(), self.part_bytes)
            put_byte(&self.item, 0x96)
            pack(&self.item, self.key, 1)
            pack(&self.item, self.code, 1)
            put_binary(&self.item, value.packed.data + value.cut, size)
            pack(&self.item, self.deadline, 1)
        except CommandError as error:
            self.refuse_part(error)
        put_unsigned(&self.item, <u64> self.number)
        put_byte(&self.item, 0xC3 if more else 0xC2)
        check(self.item.used <= self.item_bytes_max, "a part of an item is bounded", size)
        value.cut += size
        self.number += 1
        self.deadline = None
        if not more:
            self.long_value = self.key = self.code = None
        return 0

    cdef int refuse_part(self, object error) except -1:
        if self.long_value.packed.full:
            why = f"a value, or an element of one, has at most {LONG_BYTES_MAX} bytes"
        elif error is None or self.item.full:
            why = f"it leaves no room for its value in records of {RECORD_BYTES_MAX} bytes"
        else:
            self.refuse(self.key, error)
        about = f"key {self.key!r:.200} cannot be put into a snapshot"
        raise SnapshotError(f"{about}: {why}") from error

    cdef int refuse(self, object key, object error) except -1:
        raise SnapshotError(f"key {key!r} cannot be put into a snapshot: {error}") from error
