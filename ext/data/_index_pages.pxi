# A page: some sorted entries in one block of memory. Included by _index.pyx.
#
# Neighbours mostly begin alike, so each entry is stored as a *record*: how many bytes it shares
# with the previous entry, how many follow, and those bytes.
#
#     paid|0107   paid|0109   paid|0230     ──►     0 9 paid|0107   8 1 9   6 3 230
#
# That halves an index, and lets a search pass most records without looking at their bytes.

cdef enum:
    LONG_NUMBER = 255  # in place of a number in a record; the next four bytes have the real one
    CACHE_LINE_BYTES = 64
    GROWTH_BYTES = 64  # a page's memory changes in such steps


cdef struct Text:
    const unsigned char *data
    Py_ssize_t size


cdef struct Record:
    Py_ssize_t shared, size
    const unsigned char *rest


cdef struct Place:  # of the first record that is not below a given entry; it may be the page's end
    Py_ssize_t offset, number
    Py_ssize_t shared_before, shared_after  # by that entry and the records on either side
    bint is_equal


cdef inline Text text_of(bytes entry) noexcept:
    return Text(<const unsigned char *>PyBytes_AS_STRING(entry), PyBytes_GET_SIZE(entry))


cdef void *resized(void *memory, size_t size) except NULL:
    memory = PyMem_RawRealloc(memory, size)
    if memory == NULL:
        raise MemoryError()
    return memory


cdef inline const unsigned char *read_number(const unsigned char *at, Py_ssize_t *number) noexcept:
    number[0] = at[0]
    if number[0] != LONG_NUMBER:
        return at + 1
    number[0] = get_le(at + 1, 4)
    return at + 5


cdef inline Record read_record(const unsigned char *at) noexcept:
    cdef Record record
    record.rest = read_number(read_number(at, &record.shared), &record.size)
    return record


cdef inline unsigned char *write_number(unsigned char *at, Py_ssize_t number) noexcept:
    if number < LONG_NUMBER:
        at[0] = number
        return at + 1
    at[0] = LONG_NUMBER
    put_le(at + 1, number, 4)
    return at + 5


cdef inline unsigned char *write_head(unsigned char *at, Py_ssize_t shared, Py_ssize_t n) noexcept:
    return write_number(write_number(at, shared), n)


cdef inline Py_ssize_t head_size(Py_ssize_t shared, Py_ssize_t size) noexcept:
    return 2 + 4 * (shared >= LONG_NUMBER) + 4 * (size >= LONG_NUMBER)


cdef inline Py_ssize_t shared_size(Text one, Text other) noexcept:
    """For how many bytes two texts begin alike."""
    cdef Py_ssize_t at = 0, size = min(one.size, other.size)
    cdef uint64_t difference
    while at + 8 <= size:
        difference = get_le(one.data + at, 8) ^ get_le(other.data + at, 8)
        if difference:
            return at + trailing_zeros(difference) // 8
        at += 8
    while at < size and one.data[at] == other.data[at]:
        at += 1
    return at


cdef inline bint is_below(Text one, Text other) noexcept:
    cdef Py_ssize_t at = shared_size(one, other)
    return at < other.size and (at == one.size or one.data[at] < other.data[at])


cdef Place seek(const Node *node, Text entry) noexcept:
    """Find the place of an entry.

    `matched` is what the entry shares with the record before, which is below it. A record that
    shares more with that one is below the entry too, and one that shares less is above it.
    """
    cdef const unsigned char *at = node.page
    cdef Py_ssize_t number, matched = 0, more
    cdef Record record
    cdef Text rest
    # Each record tells where the next begins, so the cache misses would come one after the other.
    for number in range(min(node.size, LEAF_BYTES_MAX) // CACHE_LINE_BYTES):
        prefetch(at + (number + 1) * CACHE_LINE_BYTES)
    for number in range(node.length):
        record = read_record(at)
        if record.shared < matched:
            return Place(at - node.page, number, matched, record.shared, False)
        if record.shared == matched:
            rest = Text(entry.data + matched, entry.size - matched)
            more = shared_size(rest, Text(record.rest, record.size))
            if more == rest.size or (more < record.size and record.rest[more] > rest.data[more]):
                return Place(at - node.page, number, matched, matched + more, more == record.size)
            matched += more
        at = record.rest + record.size
    return Place(node.size, node.length, matched, 0, False)


cdef inline size_t capacity_for(size_t size) noexcept:
    return (size + GROWTH_BYTES - 1) & -<size_t>GROWTH_BYTES


cdef unsigned char *splice(
    Node *node, Py_ssize_t start, Py_ssize_t end, Py_ssize_t size
) except? NULL:
    """Replace a part of a page by `size` bytes, which the caller fills in."""
    cdef size_t new_size = node.size + size - (end - start)
    if capacity_for(new_size) > capacity_for(node.size):
        node.page = <unsigned char *>resized(node.page, capacity_for(new_size))
    if end < node.size:
        memmove(node.page + start + size, node.page + end, node.size - end)
    if capacity_for(new_size) < capacity_for(node.size):
        node.page = <unsigned char *>resized(node.page, capacity_for(new_size))
    node.size = new_size
    return node.page + start


cdef int put_record(Node *node, Place place, Text entry) except -1:
    """Insert an entry. The next record may then share more, and so becomes shorter."""
    cdef Py_ssize_t size = entry.size - place.shared_before, end = place.offset, next_size = 0
    cdef Py_ssize_t total = head_size(place.shared_before, size) + size
    cdef bint has_next = place.offset < node.size
    cdef Record following
    if has_next:
        following = read_record(node.page + place.offset)
        next_size = following.size - (place.shared_after - following.shared)
        end = following.rest + following.size - next_size - node.page
        total += head_size(place.shared_after, next_size)

    cdef unsigned char *at = splice(node, place.offset, end, total)
    at = write_head(at, place.shared_before, size)
    memcpy(at, entry.data + place.shared_before, size)
    if has_next:
        write_head(at + size, place.shared_after, next_size)
    node.length += 1
    return 0


cdef int drop_record(Node *node, Py_ssize_t offset, Text entry) except -1:
    """Remove the record of an entry. The next one takes over the bytes that it shares with it."""
    cdef Record record = read_record(node.page + offset), following
    cdef Py_ssize_t end = record.rest + record.size - node.page, shared, taken
    cdef unsigned char *at
    if end == node.size:
        splice(node, offset, end, 0)
    else:
        following = read_record(node.page + end)
        shared = min(record.shared, following.shared)
        taken = following.shared - shared
        end = following.rest - node.page
        at = splice(node, offset, end, head_size(shared, taken + following.size) + taken)
        memcpy(write_head(at, shared, taken + following.size), entry.data + shared, taken)
    node.length -= 1
    return 0


# All readings restore their entries here, which the GIL makes safe: no Python code runs meanwhile.
cdef unsigned char *restored = NULL
cdef Py_ssize_t restored_capacity = 0


cdef struct Reading:
    const unsigned char *at  # the next record
    Py_ssize_t shared  # by the latest entry and the one before


cdef inline Text read_next(Reading *reading) noexcept:
    """The next entry, which is valid until another one is read."""
    cdef Record record = read_record(reading.at)
    memcpy(restored + record.shared, record.rest, record.size)
    reading.at, reading.shared = record.rest + record.size, record.shared
    return Text(restored, record.shared + record.size)


cdef int begin_reading(Reading *reading, const Node *node, Py_ssize_t skipped) except -1:
    global restored, restored_capacity
    if node.size > restored_capacity:  # no entry is longer than its page
        restored = <unsigned char *>resized(restored, node.size)
        restored_capacity = node.size
    reading.at = node.page
    for _ in range(skipped):
        read_next(reading)
    return 0
