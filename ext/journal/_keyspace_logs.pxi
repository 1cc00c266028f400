# The journal's logs, each of which can undo the changes of one thing.
# Included by _keyspace.pyx. Uses its parts data, deadlines, homes, journal, storable, strings.
#
# A log begins before the first change of its `target`, and `undo` restores that very object. It
# holds only what has changed, so that its cost does not depend on the target's size:
#
#     a dict, hash or keyspace   the first old value of each key, and the places of removed keys
#     a set or sorted set        the same for its dict, from which the rest follows
#     a list                     the ranges that have new elements, and the old elements that went
#     a table of deadlines       the first old deadline of each key
#     a stream                   what `Stream.begin_undo` keeps
#
# The logs of containers form trees like the data. If a handler changes Ann's tags, her record and
# the dict of users get empty logs, through which the review finds its way down to the tags.
#
# Only the trees of *fetched* values are reviewed (_keyspace_review.pxi). Which others exist depends
# on packing, and so differs between nodes.
#
# The journal drops all logs at the end of a run, so the garbage collector need not know them.

from cpython.dict cimport PyDict_SetDefault
from cpython.mem cimport PyMem_Free, PyMem_Realloc

cdef extern from "dict_order.h":
    ctypedef struct dict_spot:
        PyObject* key
        PyObject* neighbour
        Py_ssize_t place
        int side
    int dict_locate(object entries, object key, dict_spot* spot) except -1
    bint dict_put_back(object entries, dict_spot* spot, Py_hash_t hashed, object value) noexcept

cdef enum:
    STEP_COST = 16  # of remembering one patch, in bytes
    SET_SINGLY_MAX = 16  # elements in the middle of a deque; for more, it is rebuilt


cdef inline Log log_of(object container):
    cdef Home* home = entry_of(container)
    return None if home == NULL or home.log == NULL else <Log> home.log


@cython.internal
@cython.no_gc
cdef class Log:
    cdef Journal journal
    cdef Log earlier  # the journal's logs form a chain, which unlike a list needs no memory
    cdef object target

    # For a container. The journal's chain owns the logs that these point to.
    cdef Home* home  # its entry, or NULL once this log has stopped
    cdef PyObject* first_part  # the log of a container in it
    cdef PyObject* next_part  # that of another container in its parent
    cdef bint had_home  # when this log began
    cdef bint is_fetched  # it is part of a value that the handler has fetched
    cdef bint is_at_key  # it has no log above it
    cdef bint is_changed  # itself, and not just a container in it
    cdef bint is_reviewed
    cdef bint is_in_review  # the review is inside it

    cdef inline bint has_changes(self) noexcept:
        return self.is_changed or self.first_part != NULL

    cdef inline void note_change(self) noexcept:
        self.is_changed = self.journal.has_changes = True

    cdef int stop(self) except -1:
        """Record no more changes."""
        cdef Home* home = self.home
        if home != NULL:
            self.home = home.log = NULL
            if home.parent == NULL:
                release(listed_as(self.target), home)
        return 0

    cdef int close(self) except -1:
        """The run ends."""
        return self.stop()

    cdef int retire(self) except -1:
        """Stop this log and those below it, so that further changes get new ones."""
        cdef PyObject* part = self.first_part
        while part != NULL:
            (<Log> part).retire()
            part = (<Log> part).next_part
        return self.stop() if self.home != NULL else 0

    cdef int undo(self) except -1:
        """Restore the target, which is muted. All logs have stopped, and later ones are undone."""
        return 0


# Dicts

@cython.internal
@cython.no_gc
cdef class DictLog(Log):
    cdef object entries  # the dict: the target itself, or the one inside a set or sorted set
    cdef dict old  # the first value of each key that was changed; `_nothing` for none
    cdef dict added  # has the keys that were added, which are the dict's last ones; or None
    cdef list removals  # the places of the other keys that were removed, in that order; or None
    cdef dict whole  # all old entries, if the above cannot restore them
    # Most logs see at most one assignment. These stand for `old` while that is None.
    cdef object only_key
    cdef object only_old

    cdef int note(self, PyDict_WatchEvent event, PyObject* key) except -1:
        """The watcher reports a change that is about to be made."""
        if self.old is None and event == PyDict_EVENT_MODIFIED:
            if not self.is_changed:
                self.only_key = <object> key
                self.only_old = <object> PyDict_GetItemWithError(self.entries, self.only_key)
            if key == <PyObject*> self.only_key:
                self.note_change()
                return 0

        self.list_old_values()
        self.note_change()
        if event == PyDict_EVENT_ADDED:
            self.note_addition(<object> key)
        elif event == PyDict_EVENT_MODIFIED:
            self.note_assignment(<object> key)
        elif event == PyDict_EVENT_DELETED:
            self.note_removal(<object> key)
        elif event == PyDict_EVENT_CLEARED:
            self.note_clear()
        elif event == PyDict_EVENT_CLONED:  # an empty dict gets the entries of `key`
            for name in dict.keys(<object> key):
                self.note_addition(name)
        return 0

    cdef dict list_old_values(self):
        if self.old is None:
            self.old = {self.only_key: self.only_old} if self.is_changed else {}
            self.only_key = self.only_old = None
        return self.old

    cdef int note_assignment(self, object key) except -1:
        cdef PyObject* found = PyDict_GetItemWithError(self.entries, key)
        if found is NULL:
            return self.note_addition(key)
        PyDict_SetDefault(self.old, key, <object> found)
        return 0

    cdef int note_addition(self, object key) except -1:
        PyDict_SetDefault(self.old, key, _nothing)
        if self.added is None:
            self.added = {}
        self.added[key] = None
        return 0

    cdef int note_removal(self, object key) except -1:
        cdef dict_spot spot
        cdef PyObject* found = PyDict_GetItemWithError(self.entries, key)
        if found is NULL:
            return 0
        if self.added is not None and key in self.added:
            del self.added[key]
            if self.old[key] is _nothing:
                del self.old[key]
            return 0

        value = <object> found
        if self.whole is None and dict_locate(self.entries, key, &spot):
            key = <object> spot.key
            neighbour = _nothing if spot.neighbour is NULL else <object> spot.neighbour
            if self.added is not None and neighbour in self.added:  # an undo removes those first
                neighbour = _nothing
            self.removals = appended(self.removals, (key, neighbour, spot.place, spot.side))
        else:
            self.save_whole()
        PyDict_SetDefault(self.old, key, value)
        return 0

    cdef int note_clear(self) except -1:
        self.save_whole()
        for key, value in (<dict> self.entries).items():
            PyDict_SetDefault(self.old, key, value)
        self.added = None
        return 0

    cdef int save_whole(self) except -1:
        cdef dict whole = {}
        if self.whole is None:
            fill_dict(whole, self.entries)
            self.rewind(whole)
            self.whole, self.removals = whole, None
        return 0

    cdef int undo(self) except -1:
        if self.old is None:
            return self.is_changed and PyDict_SetItem(self.entries, self.only_key, self.only_old)
        cdef bint has_moved = True
        if self.whole is None:
            has_moved = self.rewind(self.entries)
        else:
            fill_dict(self.entries, self.whole)
        # In a write, a command may have scanned the dict while a key was missing.
        has_moved |= self.removals is not None and not self.journal.is_reading
        self.journal.has_moved_keys |= has_moved and self.is_at_key
        return 0

    cdef int rewind(self, object entries) except -1:
        """Take the changes back in the dict or a copy of it. Returns 1 if that was rebuilt."""
        cdef dict_spot spot
        cdef Py_ssize_t at
        for key in self.added or ():
            PyDict_DelItem(entries, key)
        for key, value in self.old.items():
            if PyDict_Contains(entries, key):
                PyDict_SetItem(entries, key, value)

        for at in reversed(range(len(self.removals or ()))):
            key, neighbour, spot.place, spot.side = self.removals[at]
            spot.key = <PyObject*> key
            spot.neighbour = NULL if neighbour is _nothing else <PyObject*> neighbour
            if not dict_put_back(entries, &spot, hash(key), self.old[key]):
                rebuild_with(entries, self.removals[:at + 1], self.old)
                return 1
        return 0


cdef int fill_dict(object entries, object source) except -1:
    """Replace a dict's entries. This bypasses the methods of subclasses."""
    PyDict_Clear(entries)
    for key, value in (<dict> source).items():
        PyDict_SetItem(entries, key, value)
    return 0


cdef int rebuild_with(object entries, list removals, dict old) except -1:
    """Put removed keys back beside their neighbours, by way of a ring that `_nothing` closes."""
    cdef list keys = [_nothing, *dict.keys(entries)]
    cdef dict following = dict(zip(keys, [*keys[1:], _nothing]))
    cdef dict preceding = dict(zip(following.values(), keys))
    for key, neighbour, _, side in reversed(removals):
        before = neighbour if side < 0 else preceding[neighbour]
        behind = following[before]
        following[before] = preceding[behind] = key
        following[key], preceding[key] = behind, before

    cdef dict ordered = {}
    key = following[_nothing]
    while key is not _nothing:
        ordered[key] = old[key] if key in old else dict.__getitem__(entries, key)
        key = following[key]
    return fill_dict(entries, ordered)


@cython.final
@cython.internal
@cython.no_gc
cdef class HashLog(DictLog):
    """Of a hash whose fields may expire."""

    cdef DeadlineLog deadlines
    cdef set assigned_fields  # by the handler itself, and not by a command

    cdef int undo(self) except -1:
        self.target.field_deadlines = self.deadlines.target  # `clear` replaces the table
        return DictLog.undo(self)


@cython.internal
@cython.no_gc
cdef class MemberLog(DictLog):
    """Of a set or sorted set. It begins at once, since only its dict reports changes."""

    cdef int stop(self) except -1:
        if self.home != NULL:
            disown_upwards(self.target)
        return Log.stop(self)


@cython.final
@cython.internal
@cython.no_gc
cdef class SetLog(MemberLog):
    cdef Py_ssize_t size

    cdef int undo(self) except -1:
        DictLog.undo(self)
        cdef list items = self.target.items
        if self.whole is not None:
            items[:] = sorted(self.whole, key=self.whole.get)
            return 0
        items[self.size:] = ()
        items += [None] * (self.size - len(items))
        for member, place in self.old.items():
            if place is not _nothing:
                items[place] = member
        return 0


@cython.final
@cython.internal
@cython.no_gc
cdef class SortedSetLog(MemberLog):
    cdef int undo(self) except -1:
        ranks = self.target.entries
        for member in self.old:
            if member in self.entries:
                ranks.remove(member, self.entries[member])
        for member, score in self.old.items():
            if score is not _nothing:
                ranks.add(member, score)
        return DictLog.undo(self)


@cython.final
@cython.internal
@cython.no_gc
cdef class KeyLog(DictLog):
    """Of a keyspace, which reports its changes itself."""

    cdef dict patches  # key -> the patches of its string in place, before any other change
    cdef Py_ssize_t patched_bytes

    cdef int stop(self) except -1:
        (<Keyspace> self.target).log = None
        return 0

    cdef void reset(self) noexcept:
        """Prepare for another run."""
        self.journal = self.target = self.entries = None
        self.added = self.removals = self.whole = self.patches = None
        self.patched_bytes = 0
        PyDict_Clear(self.old)

    cdef int note_patch(self, object key, Py_ssize_t offset, Py_ssize_t count) except -1:
        """Call this before `pack_unshared`, which copies a string that `old` refers to."""
        cdef PyObject* found = PyDict_GetItemWithError(self.entries, key)
        if key in self.old or found is NULL or not header_size(found):
            return 0
        cdef StringView view = StringView(<object> found)
        self.patched_bytes += STEP_COST + count
        if self.patched_bytes > view.size:  # one copy takes less memory from here on
            return self.note_assignment(key)
        if self.patches is None:
            self.patches = {}
        patch = offset, view.part(offset, offset + count), view.size, type_of(found)
        self.patches.setdefault(key, []).append(patch)
        return 0

    cdef int undo(self) except -1:
        cdef Keyspace data = self.target
        for key, value in self.old.items():
            # Another form of the value may have taken over its parts.
            if <PyObject*> value != PyDict_GetItemWithError(data, key) and has_homes(value):
                disown(value)
                self.journal.expect(data, key)
        DictLog.undo(self)
        if self.whole is not None or self.removals is not None:
            data.cancel_growth()
        for key, value in self.old.items():
            data.exposed.discard(key)
            self.journal.note_kind(key, value)

        for key, patches in (self.patches or {}).items():
            view = view_of(data, key)
            content = bytearray(view.part(0, view.size))
            for offset, overwritten, size, kind in reversed(patches):
                content[offset : offset + len(overwritten)] = overwritten
                del content[size:]
            data.place(key, bytes(content) if kind is bytes else word_text(content, len(content)))
        return 0


@cython.final
@cython.internal
@cython.no_gc
cdef class SwapLog(Log):
    """Of two keyspaces, or tables of deadlines, that swap their contents. A flush is a swap too."""

    cdef object other

    cdef int stop(self) except -1:
        return 0

    cdef int undo(self) except -1:
        if isinstance(self.target, DeadlineTable):
            (<DeadlineTable> self.target).swap(self.other)
            return 0
        (<Keyspace> self.target).swap_all(self.other)
        self.journal.has_moved_keys = True
        for data in (self.target, self.other):
            for key, value in dict.items(data):
                self.journal.note_kind(key, value)
        return 0


@cython.final
@cython.internal
@cython.no_gc
cdef class DeadlineLog(Log):
    cdef dict old  # the table fills it; None stands for no deadline

    cdef int stop(self) except -1:
        (<DeadlineTable> self.target).replaced = None
        return 0

    cdef int undo(self) except -1:
        cdef DeadlineTable table = self.target
        for key, deadline in self.old.items():
            if type(table) is not Deadlines:  # the table of a hash has counts to keep up
                self.target.discard(key) if deadline is None else self.target.set(key, deadline)
            elif deadline is not None:
                table.put(key, deadline)
            elif table.find(<PyObject*> key) >= 0:
                table.remove_at(table.find(<PyObject*> key))
        return 0


@cython.final
@cython.internal
@cython.no_gc
cdef class StreamLog(Log):
    cdef bint is_first  # of this stream, and so restores it
    cdef u64 digest  # of the stream when it was fetched
    cdef object saved

    cdef int stop(self) except -1:
        if self.home != NULL:
            disown_upwards(self.target)
        return Log.stop(self)

    cdef int close(self) except -1:
        if self.is_first:
            self.saved = self.target.end_undo()
        return self.stop()

    cdef int undo(self) except -1:
        if self.is_first:
            self.target.restore(self.saved)
        return 0


# Lists

cdef struct Gap:  # a range of a list that has other elements than before, or lies where some went
    Py_ssize_t start
    Py_ssize_t stop
    Py_ssize_t shift  # add this to the index of an element behind it, to get the old one


@cython.final
@cython.internal
@cython.no_gc
cdef class ListLog(Log):
    """Keeps only the net effect of all splices. After `del x[1]; x.append("e")` on a b c d:

        a | c d [e]     gaps: 1 to 1 with the shift 1, and 3 to 4 with the shift 0
                        removed: b, from the index 1
    """

    cdef Gap* gaps  # in order; no two touch
    cdef Py_ssize_t count, capacity
    cdef Py_ssize_t work  # how many gaps we have moved
    cdef list removed  # the old elements that have left their places
    cdef list old_indexes  # of those
    cdef bint are_numbered

    def __dealloc__(self):
        PyMem_Free(self.gaps)

    cdef Py_ssize_t gaps_up_to(self, Py_ssize_t at) noexcept:
        """How many gaps start at or before an index."""
        cdef Py_ssize_t low = 0, high = self.count, middle
        while low < high:
            middle = (low + high) >> 1
            if self.gaps[middle].start <= at:
                low = middle + 1
            else:
                high = middle
        return low

    cdef inline bint is_filled(self, Py_ssize_t at) noexcept:
        """Whether the element at an index has come there in this run."""
        cdef Py_ssize_t count = self.gaps_up_to(at)
        return count > 0 and at < self.gaps[count - 1].stop

    cdef int note_splice(self, Py_ssize_t at, Py_ssize_t count, Py_ssize_t added) except -1:
        """`count` elements from index `at` on are about to be replaced by `added` others."""
        cdef Py_ssize_t size = len(self.target), stop = at + count, growth = added - count
        cdef Py_ssize_t number, first, end, kept, shift
        if self.removed is None:
            self.removed, self.old_indexes = [], []
        self.note_change()
        self.are_numbered = False
        if self.work > 8 * size + 1024:  # from here on, one gap for the whole list is cheaper
            self.work = 0
            self.note_splice(0, size, size)

        # The new gap takes in those from `first` up to `end`, and the old elements between them.
        first = end = self.gaps_up_to(stop)
        while first and self.gaps[first - 1].stop >= at:
            first -= 1
        cdef Py_ssize_t shift_before = self.gaps[first - 1].shift if first else 0
        cdef Gap gap = Gap(min(at, self.gaps[first].start) if first < end else at, at, shift_before)
        for number in range(first, end):
            self.save(gap.stop, self.gaps[number].start, gap.shift)
            gap.stop, gap.shift = self.gaps[number].stop, self.gaps[number].shift
        self.save(gap.stop, stop, gap.shift)
        gap.stop, gap.shift = max(gap.stop, stop) + growth, gap.shift - growth

        if self.count == self.capacity:
            larger = <Gap*> PyMem_Realloc(self.gaps, (2 * self.count + 1) * sizeof(Gap))
            if larger == NULL:
                raise MemoryError
            self.gaps, self.capacity = larger, 2 * self.count + 1
        kept = first + (gap.start < gap.stop or gap.shift != shift_before)
        memmove(self.gaps + kept, self.gaps + end, (self.count - end) * sizeof(Gap))
        self.work += (self.count - end) if growth else (self.count - end) // 8 * (kept != end)
        self.count += kept - end
        if kept > first:
            self.gaps[first] = gap
        for number in range(kept, self.count if growth else kept):
            self.gaps[number].start += growth
            self.gaps[number].stop += growth
            self.gaps[number].shift -= growth
        return 0

    cdef inline int save(self, Py_ssize_t start, Py_ssize_t stop, Py_ssize_t shift) except -1:
        if stop == start + 1:
            self.removed.append(self.target[start])
            self.old_indexes.append(start + shift)
        elif start < stop:
            self.removed += slice_of(self.target, start, stop)
            self.old_indexes += range(start + shift, stop + shift)
        return 0

    cdef int number_removed(self) except -1:
        """A hint is of no use to a container that has left, so make it point into `removed`."""
        cdef Py_ssize_t at
        if not self.are_numbered:
            self.are_numbered = True
            for at in range(len(self.removed)):
                point_to(self.removed[at], self.target, <size_t> at << 1 | 1, False)
        return 0

    cdef int undo(self) except -1:
        cdef Py_ssize_t number, at
        cdef Gap gap
        if not self.is_changed:
            return 0
        cdef dict old = dict(zip(self.old_indexes, self.removed))
        for number in reversed(range(self.count)):
            gap = self.gaps[number]
            at = gap.start + (self.gaps[number - 1].shift if number else 0)
            elements = [old[index] for index in range(at, gap.stop + gap.shift)]
            splice(self.target, gap.start, gap.stop - gap.start, elements)
        if self.had_home:  # a command may have given them homes in another list
            for at, value in old.items():
                point_to(value, self.target, hint_for(self.target, at), True)
        return 0


cdef inline list slice_of(object items, Py_ssize_t start, Py_ssize_t stop):
    return (<list> items)[start:stop] if PyList_Check(items) else items.between(start, stop)


cdef int splice(object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
    """Replace `count` elements of a list in any form, from index `at` on, past the barrier."""
    cdef Home* home = entry_at(<PyObject*> items)
    if home != NULL and at == 0:  # so that the hints stay right in a queue
        home.shift += <uint32_t> (count - len(added))
    if PyList_Check(items):
        return PyList_SetSlice(items, at, at + count, added)
    mute(items, True)
    try:
        return splice_deque(items, at, count, added)
    finally:
        mute(items, False)


cdef int splice_deque(object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
    cdef Py_ssize_t size = len(items)
    cdef bint drops_blocks = count > 1 and type(items) is _long_kind
    if count + len(added) <= 1:
        splice_one(items, at, size, count, added)
    elif count == size:
        items.clear()
        items.extend(added)
    elif count == len(added) <= SET_SINGLY_MAX:
        for at, value in enumerate(added, at):
            items[at] = value
    elif at + count == size:
        items.keep(0, at) if drops_blocks else [items.pop() for _ in range(count)]
        items.extend(added)
    elif at == 0:
        items.keep(count, size) if drops_blocks else [items.popleft() for _ in range(count)]
        items.extendleft(added[::-1])
    else:
        whole = list(items)
        whole[at : at + count] = added
        splice_deque(items, 0, size, whole)
    return 0


cdef inline object splice_one(items, Py_ssize_t at, Py_ssize_t size, Py_ssize_t count, added):
    """Push, pop, insert or delete at most one element of a deque, by its quickest method."""
    cdef bint is_long = type(items) is _long_kind
    if count:
        if at == size - 1:
            return items.pop() if is_long else items.pop_tail()
        return items.__delitem__(at) if at else items.popleft()
    if not added:
        return None
    if at == size:
        return items.push_last(added[0]) if is_long else items.append(added[0])
    return items.insert(at, added[0]) if at else items.appendleft(added[0])
