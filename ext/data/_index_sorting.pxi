# Sorts the entries of a new index, in steps that do not stall the node. Included by _index.pyx.
#
# This is a radix sort. It divides a *run* of entries by the first eight bits in which they differ,
# and goes on with the lowest part. So the entries come out in order, and are appended to the tree.

cdef enum:
    SHORT_RUN_MAX = 24  # is sorted by insertion


cdef struct Item:
    uint64_t head  # eight bytes of the entry from its run's depth on, so that few steps follow `at`
    const unsigned char *at  # the entry's length in four bytes, and the entry


cdef struct Run:
    Py_ssize_t start, end
    Py_ssize_t depth  # for so many bytes, its entries are the same


cdef inline Text entry_of(Item item) noexcept:
    return Text(item.at + 4, get_le(item.at, 4))


cdef inline uint64_t head_at(Text entry, Py_ssize_t depth) noexcept:
    """The bytes from `depth` on as a number, with zeros for those behind the end."""
    cdef Py_ssize_t left = entry.size - depth
    if left >= 8:
        return swap_bytes(get_le(entry.data + depth, 8))
    return get_be(entry.data + depth, left) << (64 - 8 * left) if left > 0 else 0


cdef inline bint is_below(Item one, Item other) noexcept:
    if one.head != other.head:
        return one.head < other.head
    cdef Text first = entry_of(one), second = entry_of(other)
    cdef Py_ssize_t at = shared_size(first, second)
    return at < second.size and (at == first.size or first.data[at] < second.data[at])


cdef void sort_by_insertion(Item *items, Py_ssize_t count) noexcept:
    cdef Py_ssize_t done, at
    cdef Item item
    for done in range(1, count):
        item, at = items[done], done
        while at > 0 and is_below(item, items[at - 1]):
            items[at] = items[at - 1]
            at -= 1
        items[at] = item


@cython.final
@cython.internal
cdef class Unsorted:
    """Collects distinct entries, and then moves them into an empty tree."""

    cdef unsigned char *data
    cdef Py_ssize_t size, capacity, count
    cdef Item *items  # twice `count`; the second half is room for dividing a run
    cdef Run *runs  # those that are left, with the lowest at the end
    cdef Py_ssize_t run_count, run_capacity

    def __dealloc__(self):
        PyMem_RawFree(self.data)
        PyMem_RawFree(self.items)
        PyMem_RawFree(self.runs)

    cdef int add(self, Text entry) except -1:
        cdef Py_ssize_t size = self.size + 4 + entry.size
        if size > self.capacity:
            self.data = <unsigned char *>resized(self.data, 2 * size)
            self.capacity = 2 * size
        put_le(self.data + self.size, entry.size, 4)
        memcpy(self.data + self.size + 4, entry.data, entry.size)
        self.size = size
        self.count += 1
        return 0

    cdef bint move_some(self, Node *root, Py_ssize_t work) except -1:
        """Divide or append about `work` entries, or one long run. Returns whether any are left."""
        cdef Run run
        if self.items == NULL:
            self.list_items()
        while self.run_count and work > 0:
            self.run_count -= 1
            run = self.runs[self.run_count]
            work -= run.end - run.start
            if run.end - run.start <= SHORT_RUN_MAX or not self.divide(run):
                self.finish(root, run)
        return self.run_count > 0

    cdef int list_items(self) except -1:
        cdef const unsigned char *at = self.data
        cdef Py_ssize_t number
        cdef Text entry
        self.items = <Item *>resized(NULL, 2 * self.count * sizeof(Item))
        for number in range(self.count):
            self.items[number].at = at
            entry = entry_of(self.items[number])
            self.items[number].head = head_at(entry, 0)
            at = entry.data + entry.size
        return self.push(Run(0, self.count, 0))

    cdef int push(self, Run run) except -1:
        if self.run_count == self.run_capacity:
            self.runs = <Run *>resized(self.runs, (2 * self.run_count + 256) * sizeof(Run))
            self.run_capacity = 2 * self.run_count + 256
        self.runs[self.run_count] = run
        self.run_count += 1
        return 0

    cdef bint divide(self, Run run) except -1:
        """Push the parts of a run. Returns False if its entries differ only in trailing zeros."""
        cdef Item *items = self.items + run.start
        cdef Item *spare = self.items + self.count
        cdef Py_ssize_t count = run.end - run.start, at, end = count
        cdef Py_ssize_t starts[256]
        cdef uint64_t difference = 0
        for at in range(count):
            difference |= items[at].head ^ items[0].head
        if difference == 0:
            return self.go_deeper(run)

        cdef int shift = max(56 - leading_zeros(difference), 0), digit
        memset(starts, 0, sizeof(starts))
        for at in range(count):
            starts[items[at].head >> shift & 255] += 1
        for digit in range(255, -1, -1):
            if starts[digit]:
                starts[digit] = end - starts[digit]
                self.push(Run(run.start + starts[digit], run.start + end, run.depth))
                end = starts[digit]
        for at in range(count):
            digit = items[at].head >> shift & 255
            spare[starts[digit]] = items[at]
            starts[digit] += 1
        memcpy(items, spare, count * sizeof(Item))
        return True

    cdef bint go_deeper(self, Run run) except -1:
        cdef Py_ssize_t at, longest = 0
        cdef Text entry
        run.depth += 8
        for at in range(run.start, run.end):
            entry = entry_of(self.items[at])
            self.items[at].head = head_at(entry, run.depth)
            longest = max(longest, entry.size)
        if longest > run.depth:
            self.push(run)
        return longest > run.depth

    cdef int finish(self, Node *root, Run run) except -1:
        cdef Py_ssize_t at
        cdef Text last = entry_of(self.items[run.start - 1]) if run.start else Text(NULL, 0)
        # The entries lie in the order of their items, so we fetch those of later runs ahead.
        for at in range(run.start + SHORT_RUN_MAX, min(run.end + SHORT_RUN_MAX, self.count)):
            prefetch(self.items[at].at)
        sort_by_insertion(self.items + run.start, run.end - run.start)
        for at in range(run.start, run.end):
            append(root, entry_of(self.items[at]), last)
            last = entry_of(self.items[at])
        return 0
