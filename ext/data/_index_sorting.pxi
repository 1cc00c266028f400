# Sorts the entries of a new index, in steps that do not stall the node. Included by _index.pyx.
#
# This is a radix sort. It divides a *run* of entries by the first eight bits in which they differ,
# and goes on with the lowest part. So the entries come out in order, and are appended to the tree.

cdef extern from "huge_pages.h":
    void use_huge_pages(const void *data, size_t size)

cdef enum:
    SHORT_RUN_MAX = 24  # is sorted by insertion
    BLOCK_BYTES_MIN = 65536


# Sorting needs more memory than the finished tree. We take that straight from the kernel, since
# malloc would keep some of it afterwards, and it would count towards `maxmemory` meanwhile.
cdef struct Block:  # its bytes follow
    Block *previous
    Py_ssize_t used, capacity


cdef struct Item:
    uint64_t head  # eight bytes of the entry from its run's depth on, so that few steps follow `at`
    const unsigned char *at  # the entry's length in four bytes, and the entry


cdef struct Run:
    Py_ssize_t start, end
    Py_ssize_t depth  # for so many bytes, its entries are the same


cdef inline unsigned char *bytes_of(Block *block) noexcept:
    return <unsigned char *>(block + 1)


cdef inline Text entry_of(Item item) noexcept:
    return Text(item.at + 4, get_le(item.at, 4))


cdef inline uint64_t head_at(Text entry, Py_ssize_t depth) noexcept:
    """The bytes from `depth` on as a number, with zeros for those behind the end."""
    cdef Py_ssize_t left = entry.size - depth
    if left >= 8:
        return swap_bytes(get_le(entry.data + depth, 8))
    return get_be(entry.data + depth, left) << (64 - 8 * left) if left > 0 else 0


cdef inline bint comes_before(Item one, Item other) noexcept:
    if one.head != other.head:
        return one.head < other.head
    return is_below(entry_of(one), entry_of(other))


cdef void sort_by_insertion(Item *items, Py_ssize_t count) noexcept:
    cdef Py_ssize_t done, at
    cdef Item item
    for done in range(1, count):
        item, at = items[done], done
        while at > 0 and comes_before(item, items[at - 1]):
            items[at] = items[at - 1]
            at -= 1
        items[at] = item


@cython.final
@cython.internal
cdef class Unsorted:
    """Collects distinct entries, and then moves them into an empty tree."""

    cdef Block *block  # the newest
    cdef Py_ssize_t count
    cdef Item *items  # twice `count`; the second half is room for dividing a run
    cdef Run *runs  # those that are left, with the lowest at the end
    cdef Py_ssize_t run_count, run_capacity

    def __dealloc__(self):
        cdef Block *block
        while self.block != NULL:
            block, self.block = self.block, self.block.previous
            munmap(block, sizeof(Block) + block.capacity)
        PyMem_RawFree(self.runs)

    cdef int add_block(self, Py_ssize_t capacity) except -1:
        cdef size_t size = sizeof(Block) + capacity
        cdef void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0)
        if memory == MAP_FAILED:
            raise MemoryError()
        use_huge_pages(memory, size)
        (<Block *>memory)[0] = Block(self.block, 0, capacity)
        self.block = <Block *>memory
        return 0

    cdef int add(self, Text entry) except -1:
        cdef Py_ssize_t size = 4 + entry.size
        if self.block == NULL or self.block.used + size > self.block.capacity:
            self.add_block(size + (2 * self.block.capacity if self.block else BLOCK_BYTES_MIN))
        cdef unsigned char *at = bytes_of(self.block) + self.block.used
        put_le(at, entry.size, 4)
        memcpy(at + 4, entry.data, entry.size)
        self.block.used += size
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
        cdef Block *block = self.block
        cdef const unsigned char *at
        self.add_block(2 * self.count * sizeof(Item))
        cdef Item *item = <Item *>bytes_of(self.block)
        self.items = item
        while block != NULL:
            at = bytes_of(block)
            while at < bytes_of(block) + block.used:
                item.at = at
                item.head = head_at(entry_of(item[0]), 0)
                at += 4 + entry_of(item[0]).size
                item += 1
            block = block.previous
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
        # The entries are scattered in memory, so we fetch those of later runs ahead.
        for at in range(run.start + SHORT_RUN_MAX, min(run.end + SHORT_RUN_MAX, self.count)):
            prefetch(self.items[at].at)
        sort_by_insertion(self.items + run.start, run.end - run.start)
        for at in range(run.start, run.end):
            append(root, entry_of(self.items[at]), last)
            last = entry_of(self.items[at])
        return 0
