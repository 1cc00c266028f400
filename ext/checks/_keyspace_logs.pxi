# The journal's logs, each of which can undo the changes of one thing. Included by _keyspace.pyx.
#
# A log begins before the first change of its `target`, and `undo` restores that very object. It
# holds only what has changed, so that its cost does not depend on the target's size:
#
#     a record                   a copy of all its lists and dicts (_keyspace_records.pxi)
#     a dict, hash or keyspace   the first old value of each key, and the places of removed keys
#     a set or sorted set        the same for its dict, from which the rest follows
#     a list                     each splice, or a copy if it is short
#     a table of deadlines       the first old deadline of each key
#     a stream                   what `Stream.begin_undo` keeps
#
# Python reports every change of a watched dict. It has nothing like that for lists, so commands and
# tracked lists (_keyspace_tracked.pxi) call `note_splice`.
#
# The journal drops all logs at the end of a run, so the garbage collector need not know them.
#
# A log that *is lent* belongs to a container that a handler has got. Only such logs are reviewed
# (_keyspace_review.pxi). Which other logs exist depends on packing, and so differs between nodes.

from cpython.dict cimport PyDict_SetDefault

cdef extern from "Python.h":
    ctypedef enum PyDict_WatchEvent:
        PyDict_EVENT_ADDED, PyDict_EVENT_MODIFIED, PyDict_EVENT_DELETED
        PyDict_EVENT_CLONED, PyDict_EVENT_CLEARED
    ctypedef int (*PyDict_WatchCallback)(
        PyDict_WatchEvent, PyObject*, PyObject*, PyObject*
    ) noexcept
    int PyDict_AddWatcher(PyDict_WatchCallback callback) except -1
    int PyDict_Watch(int watcher, object entries) except -1
    int PyDict_Unwatch(int watcher, object entries) except -1
    int PyList_SetSlice(object items, Py_ssize_t start, Py_ssize_t stop, object added) except -1

cdef extern from "dict_order.h":
    ctypedef struct dict_spot:
        PyObject* key
        PyObject* neighbour
        Py_ssize_t place
        int side
    int dict_locate(object entries, object key, dict_spot* spot) except -1
    bint dict_put_back(object entries, dict_spot* spot, Py_hash_t hashed, object value) noexcept

cdef enum:
    STEP_COST = 16  # of remembering one splice or patch, in elements or bytes

cdef dict _logs = {}  # the newest log of each container, by address, for all open journals


cdef inline object address_of(object value):
    """An object's identity as a dict's key. Its low bits, which are 0, would cause collisions."""
    return <size_t> <void*> value >> 4


cdef inline Log log_of(object container):
    return <Log> _logs.get(address_of(container))


@cython.internal
@cython.no_gc
cdef class Log:
    cdef Journal journal
    cdef Log earlier  # the journal's logs form a chain, which unlike a list needs no memory
    cdef object target
    cdef bint is_lent
    cdef bint is_large  # its parts are lent one by one, as the handler reaches them
    cdef int depth  # a lent target is known to fit inside so many containers
    cdef bint is_visited  # the review is inside it

    cdef int stop(self) except -1:
        """Record no more changes."""
        _logs.pop(address_of(self.target), None)
        return 0

    cdef int undo(self) except -1:
        """Restore the target. All logs have stopped, and all later ones are undone."""
        return 0


# Dicts

@cython.internal
@cython.no_gc
cdef class DictLog(Log):
    cdef object entries  # the dict: the target itself, or the one inside a set or sorted set
    cdef dict old  # the first value of each key that was changed or lent; `_nothing` for none
    cdef dict added  # has the keys that were added, which are the dict's last ones; or None
    cdef list removals  # the places of the other keys that were removed, in that order; or None
    cdef dict whole  # all old entries, if the above cannot restore them

    cdef int watch(self, object entries) except -1:
        self.entries, self.old = entries, {}
        _logs[address_of(entries)] = self
        return PyDict_Watch(_watcher, entries)

    cdef int stop(self) except -1:
        if self.entries is not self.target:
            _logs.pop(address_of(self.entries), None)
        PyDict_Unwatch(_watcher, self.entries)
        return Log.stop(self)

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
        for key, value in (<dict> self.entries).items():  # past the methods of a tracked one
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
        self.journal.has_moved_keys |= self.whole is not None or self.removals is not None
        if self.whole is None:
            return self.rewind(self.entries)
        return fill_dict(self.entries, self.whole)

    cdef int rewind(self, object entries) except -1:
        """Take the changes back in `entries`, which is the dict or a copy of it."""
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
                return rebuild_with(entries, self.removals[:at + 1], self.old)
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


cdef int before_dict_change(
    PyDict_WatchEvent event, PyObject* entries, PyObject* key, PyObject* value
) noexcept:
    cdef DictLog log = None
    try:
        found = log_of(<object> entries)
        if not isinstance(found, DictLog):  # a record's log has taken over from a command's
            return 0
        log = <DictLog> found
        if event == PyDict_EVENT_ADDED:
            log.note_addition(<object> key)
        elif event == PyDict_EVENT_MODIFIED:
            log.note_assignment(<object> key)
        elif event == PyDict_EVENT_DELETED:
            log.note_removal(<object> key)
        elif event == PyDict_EVENT_CLEARED:
            log.note_clear()
        elif event == PyDict_EVENT_CLONED:  # an empty dict gets the entries of `key`
            for name in dict.keys(<object> key):
                log.note_addition(name)
    except BaseException as error:  # Python would only print it, and make the change
        if log is None:
            raise
        log.journal.failure = error
    return 0


cdef int _watcher = PyDict_AddWatcher(before_dict_change)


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


@cython.final
@cython.internal
@cython.no_gc
cdef class SetLog(DictLog):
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
cdef class SortedSetLog(DictLog):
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
    cdef u64 digest  # of the stream when it was lent
    cdef object saved

    cdef int stop(self) except -1:
        if self.is_first:
            self.saved = self.target.end_undo()
        return Log.stop(self)

    cdef int undo(self) except -1:
        if self.is_first:
            self.target.restore(self.saved)
        return 0


# Lists

@cython.final
@cython.internal
@cython.no_gc
cdef class Element:
    """An element of a large list that the review must visit. We know it by its identity."""

    cdef object value
    cdef Py_ssize_t count  # how often the list has it
    cdef Py_ssize_t at  # its index when we met it
    cdef Py_ssize_t from_end  # the same as a negative index; one of the two usually still holds
    cdef bint is_added


@cython.final
@cython.internal
@cython.no_gc
cdef class ListLog(Log):
    cdef list whole  # the old elements, or None while `splices` has the changes
    cdef list splices  # each has an index, the number of added elements, and the removed ones
    cdef Py_ssize_t cost_left  # of splices, before a copy would take less memory
    # These two are for a large list that is lent.
    cdef dict elements  # by address
    cdef u64 trail  # the digest of all splices

    cdef int stop(self) except -1:
        self.journal.spliced_lists.pop(address_of(self.target), None)
        return Log.stop(self)

    cdef int note_splice(self, Py_ssize_t at, Py_ssize_t count, object added) except -1:
        """`count` elements from index `at` on are about to be replaced. The list must be plain."""
        cdef list removed = slice_of(self.target, at, at + count) if count else []
        if self.elements is not None:
            self.journal.close_loans()  # their indexes are about to change
            self.follow_splice(at, removed, added)
        if self.whole is None:
            self.splices.append((at, len(added), removed))
            self.cost_left -= STEP_COST + count
        return 0

    cdef int limit_memory(self) except -1:
        """Call this only while all splices that we know of have been made."""
        if self.whole is None and self.cost_left < 0:
            items = deque(list_of(self.target))
            self.rewind(items)
            self.whole, self.splices = list(items), None
        return 0

    cdef int follow_splice(self, Py_ssize_t at, list removed, object added) except -1:
        cdef Element element
        cdef Py_ssize_t size = len(self.target) - len(removed) + len(added)
        self.trail = mixed(mixed(self.trail, at), mixed(len(removed), len(added)))
        for value in removed if self.elements else ():
            if (element := self.elements.get(address_of(value))) is not None:
                element.count -= 1
                if not element.count:
                    del self.elements[address_of(value)]

        for value in added:
            if is_plain(value):
                self.trail = mixed(self.trail, digest_value(value, WHOLE))
            else:
                element = self.element_at(value, at, size)
                element.is_added = True
                element.count += 1
            at += 1
        return 0

    cdef Element element_at(self, object value, Py_ssize_t at, Py_ssize_t size):
        cdef Element element = self.elements.get(address_of(value))
        if element is None:
            element = self.elements[address_of(value)] = Element.__new__(Element)
        element.value, element.at, element.from_end = value, at, at - size
        return element

    cdef int undo(self) except -1:
        if self.whole is None:
            return self.rewind(self.target)
        return splice(self.target, 0, len(self.target), self.whole)

    cdef int rewind(self, object items) except -1:
        for at, count, removed in reversed(self.splices):
            splice(items, at, count, removed)
        return 0


cdef inline list slice_of(object items, Py_ssize_t start, Py_ssize_t stop):
    return (<list> items)[start:stop] if type(items) is list else items.between(start, stop)


cdef int splice(object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
    """Replace `count` elements of a list in any form, from index `at` on."""
    cdef Py_ssize_t size = len(items)
    if type(items) is list:
        return PyList_SetSlice(items, at, at + count, added)
    if not (count or added):
        pass
    elif count == size:
        items.clear()
        items.extend(added)
    elif count == 1 == len(added):
        items[at] = added[0]
    elif at + count == size:
        for _ in range(count):
            items.pop()
        items.extend(added)
    elif at == 0:
        for _ in range(count):
            items.popleft()
        items.extendleft(added[::-1])
    elif count + len(added) == 1:
        items.insert(at, added[0]) if added else items.__delitem__(at)
    else:
        whole = list(items)
        whole[at : at + count] = added
        splice(items, 0, size, whole)
    return 0
