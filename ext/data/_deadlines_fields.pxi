# The deadlines of a hash's fields. Included by _deadlines.pyx.
#
# A log entry removes only a thousand expired fields. If a million expire together, they stay in the
# table for a while, and every command on that hash asks whether all are due, or how many. Neither
# answer may take a pass over the table each time, so the table remembers the last one.
#
# There are two clocks. A negative deadline is a date by the wall clock, which has the index 1.
# Any other is by the log's clock, which has the index 0.

cdef struct CachedCount:  # `count` deadlines are due at any time with from_ms <= time < until_ms
    int64_t from_ms
    int64_t until_ms
    Py_ssize_t count


@cython.final
@cython.no_gc
cdef class FieldDeadlines(DeadlineTable):
    """Maps fields to deadlines. Unlike the deadlines of keys, it reports to no tracker."""

    cdef CachedCount counts[2]  # by clock, like the heaps
    cdef object survivor  # a field that had not expired at the last search

    def __cinit__(self):
        self.arrays.has_field_order = True  # among equal deadlines; see `rank_of`

    cpdef set(self, object field, object deadline):
        """Give a field a deadline, in place of any that it has."""
        cdef bint has_counts = is_valid(&self.counts[0]) or is_valid(&self.counts[1])
        if has_counts:
            self.adjust_count(self.find(<PyObject*> field), -1)
        self.put(field, deadline)
        if has_counts:
            self.adjust_count(self.find(<PyObject*> field), 1)

    def discard(self, field, /):
        """Remove a field's deadline, if it has one."""
        cdef Py_ssize_t number = self.find(<PyObject*> field)
        if number >= 0:
            self.adjust_count(number, -1)
            self.remove_at(number)

    def key_at(self, size_t number, /):
        """Return one of the keys. Their numbers go up to the length, and change with removals."""
        if number >= self.arrays.count:
            raise IndexError("there is no such entry")
        return <object> self.arrays.entries[number].key

    def first(self, bint is_date, /):
        """Return the earliest time on one of the clocks and its field, or None."""
        cdef Numbers* heap = &self.arrays.heaps[is_date]
        if heap.count == 0:
            return None
        cdef Entry* entry = &self.arrays.entries[heap.items[0]]
        time_ms, field = time_of(entry), <object> entry.key
        return time_ms, field

    def copy(self, /):
        """Return a copy, without hashing or sorting anything."""
        cdef FieldDeadlines twin = FieldDeadlines()
        cdef Arrays* arrays = &twin.arrays
        cdef size_t number
        twin.oversized.update(self.oversized)
        copy_numbers(&arrays.buckets, &self.arrays.buckets)
        copy_numbers(&arrays.heaps[0], &self.arrays.heaps[0])
        copy_numbers(&arrays.heaps[1], &self.arrays.heaps[1])

        fit(<void**> &arrays.entries, &arrays.capacity, self.arrays.count, sizeof(Entry))
        arrays.count, arrays.mask = self.arrays.count, self.arrays.mask
        for number in range(arrays.count):
            arrays.entries[number] = self.arrays.entries[number]
            Py_INCREF(<object> arrays.entries[number].key)
        return twin

    # Expired fields

    def count_due(self, int64_t now_ms, int64_t wall_ms, /):
        """Count the deadlines that have passed."""
        return self.count_due_on(False, now_ms) + self.count_due_on(True, wall_ms)

    def are_all_due(self, int64_t now_ms, int64_t wall_ms, /):
        """Whether there are deadlines, and all of them have passed."""
        cdef Arrays* arrays = &self.arrays
        if first_due(arrays, now_ms, wall_ms) == NULL:
            return False
        cdef Py_ssize_t latest = self.find(<PyObject*> self.survivor), number
        if latest >= 0 and left_ms(&arrays.entries[latest], now_ms, wall_ms) > 0:
            return False
        cdef size_t due = self.count_due_on(False, now_ms) + self.count_due_on(True, wall_ms)
        if due == arrays.count:
            return True

        # Counting a few is cheap. If it was costly, find a field that will spare us that for long.
        if due > arrays.count // 64:
            latest = 0
            for number in range(<Py_ssize_t> arrays.count):
                if left_ms(&arrays.entries[number], now_ms, wall_ms) > left_ms(
                    &arrays.entries[latest], now_ms, wall_ms
                ):
                    latest = number
        else:
            latest = arrays.count - 1  # among the newest, which probably has time left
        self.survivor = <object> arrays.entries[latest].key
        return False

    cdef Py_ssize_t count_due_on(self, bint is_date, int64_t time_ms) noexcept:
        cdef CachedCount* cached = &self.counts[is_date]
        if not cached.from_ms <= time_ms < cached.until_ms:
            cached[0] = CachedCount(-INT64_MAX, INT64_MAX, 0)
            count_in_heap(&self.arrays, &self.arrays.heaps[is_date], 0, time_ms, cached)
        return cached.count

    cdef void adjust_count(self, Py_ssize_t number, int change) noexcept:
        """Keep the cached count true for an entry that comes or goes. -1 stands for no entry."""
        if number < 0:
            return
        cdef Entry* entry = &self.arrays.entries[number]
        cdef CachedCount* cached = &self.counts[entry.deadline < 0]
        if time_of(entry) <= cached.from_ms:
            cached.count += change
        else:
            cached.until_ms = min(cached.until_ms, time_of(entry))

    # Together with the hash's values

    def without_due(self, fields, int64_t now_ms, int64_t wall_ms, /):
        """Return a plain copy of the dict `fields`, without those that have expired."""
        cdef PyObject* field
        cdef PyObject* value
        cdef Py_ssize_t place = 0, number = -1
        cdef dict kept = {}
        need_dict(fields)
        while PyDict_Next(fields, &place, &field, &value):
            name, item = <object> field, <object> value
            number = self.find_after(number, field)
            if number < 0 or left_ms(&self.arrays.entries[number], now_ms, wall_ms) > 0:
                kept[name] = item
        return kept

    def flatten(self, fields, /):
        """List each field of the dict `fields`, followed by its value and its deadline or None."""
        cdef PyObject* field
        cdef PyObject* value
        cdef Py_ssize_t place = 0, number = -1
        cdef list flat = []
        need_dict(fields)
        while PyDict_Next(fields, &place, &field, &value):
            flat.append(<object> field)
            flat.append(<object> value)
            number = self.find_after(number, field)
            flat.append(None if number < 0 else self.deadline_at(number))
        return flat

    def unflatten(self, fields, list flat not None, /):
        """Add the values of such a list to the dict `fields`, and its deadlines to this table."""
        cdef Py_ssize_t at
        need_dict(fields)
        if len(flat) % 3:
            raise ValueError("each field needs a value and a deadline")
        for at in range(0, len(flat), 3):
            field = flat[at]
            if type(field) is RawText:  # a decoder cannot tell fields from values in this form
                field = str(field)
            PyDict_SetItem(fields, field, flat[at + 1])
            if flat[at + 2] is not None:
                self.set(field, flat[at + 2])

    cdef inline Py_ssize_t find_after(self, Py_ssize_t previous, PyObject* field) except -2:
        """Like `find`. Fields mostly get their deadlines in order, so try the next entry first."""
        cdef size_t number = previous + 1
        if number < self.arrays.count and self.arrays.entries[number].key == field:
            return number
        return self.find(field)


cdef inline bint is_valid(CachedCount* cached) noexcept:
    return cached.from_ms < cached.until_ms


cdef inline int64_t left_ms(Entry* entry, int64_t now_ms, int64_t wall_ms) noexcept:
    return time_of(entry) - (wall_ms if entry.deadline < 0 else now_ms)


cdef void count_in_heap(
    Arrays* arrays, Numbers* heap, size_t place, int64_t now_ms, CachedCount* cached
) noexcept:
    if place >= heap.count:
        return
    cdef int64_t time_ms = time_of(&arrays.entries[heap.items[place]])
    if time_ms > now_ms:
        cached.until_ms = min(cached.until_ms, time_ms)
        return
    cached.count += 1
    cached.from_ms = max(cached.from_ms, time_ms)
    count_in_heap(arrays, heap, 2 * place + 1, now_ms, cached)
    count_in_heap(arrays, heap, 2 * place + 2, now_ms, cached)


cdef int copy_numbers(Numbers* target, Numbers* source) except -1:
    fit(<void**> &target.items, &target.capacity, source.count, sizeof(uint32_t))
    if source.count:
        memcpy(target.items, source.items, source.count * sizeof(uint32_t))
    target.count = source.count
    return 0
