# Loops over a list or set that changes meanwhile. Included by _elements.pyx.
#
# A handler often changes the container that it loops over, by itself or through a command. The
# result must not depend on how we happen to store that container.

from pyraft_fast._native._entry_level cimport LIVE_ITERATORS, entry_allows


@cython.final
cdef class ListIterator:
    """Iterates over one of our lists as Python does over a `list`: by index, whatever changes.

    An index into the middle of a deque is slow. So we use the `quick` iterator until the list
    changes, which most never do. A deque's iterator reports that with RuntimeError. The iterator of
    a long list would go on with its copy of a block, so we also watch the counter in its `middle`.
    """

    cdef object items  # None once the loop has ended
    cdef object quick  # None once the list has changed
    cdef Middle middle
    cdef size_t changes
    cdef Py_ssize_t at, step
    cdef list window
    cdef Py_ssize_t window_start

    def __init__(self, items, quick, Py_ssize_t step, Middle middle=None, /):
        self.items, self.quick, self.step, self.middle = items, quick, step, middle
        self.changes = 0 if middle is None else middle.changes
        self.at = 0 if step > 0 else len(items) - 1

    def __iter__(self):
        return self

    def __next__(self):
        cdef Py_ssize_t at = self.at
        self.at += self.step
        cdef bint is_stale = self.middle is not None and self.middle.changes != self.changes
        if is_stale and entry_allows(LIVE_ITERATORS):
            self.quick = None

        if self.quick is not None:
            try:
                item = next(self.quick, self)
            except RuntimeError:
                if not entry_allows(LIVE_ITERATORS):
                    raise
            else:
                if item is not self:
                    return item
                self.items = None
            self.quick = None

        if self.items is not None and 0 <= at < len(self.items):
            return self.items[at] if self.middle is None else self.from_window(at)
        self.items = None
        raise StopIteration

    cdef object from_window(self, Py_ssize_t at):
        """An index unpacks a whole block, so we keep the elements nearby until the next change."""
        cdef Py_ssize_t size = self.middle.block_size
        if self.middle.changes != self.changes:
            self.changes, self.window = self.middle.changes, None
            return self.items[at]  # a loop that changes every element would waste its windows
        if self.window is None or not 0 <= at - self.window_start < len(self.window):
            self.window_start = at - at % size
            self.window = self.items[self.window_start : self.window_start + size]
        return self.window[at - self.window_start]


@cython.final
cdef class SetIterator:
    """Meets each member of a `RedisSet` once, even if the loop removes members.

    A removal moves the last member into the gap, which may lie behind the loop:

        a b c d     the loop meets a, and removes it
        d b c       going on at index 1 would skip d

    So at the first removal, we list the members that the loop has not met, and go through those.
    Python's own set raises an error here, but that would leave a handler's write half done. Copying
    the members in advance would make `next(iter(members))` slow for a large set.
    """

    cdef list items
    cdef dict places
    cdef list met
    cdef Py_ssize_t length  # at the last step
    cdef object last  # the member that was then at the end; every removal takes it from there
    cdef object rest  # an iterator over the members that are left, or None before a removal

    def __init__(self, list items not None, dict places not None, /):
        self.items, self.places, self.met = items, places, []

    def __iter__(self):
        return self

    def __next__(self):
        if self.rest is None and self.has_lost_members() and entry_allows(LIVE_ITERATORS):
            met = set(self.met)
            self.rest = iter([member for member in self.items if member not in met])

        if self.rest is not None:
            for member in self.rest:
                if member in self.places:
                    return member
            raise StopIteration

        self.length = len(self.items)
        if len(self.met) >= self.length:
            self.rest = ()
            raise StopIteration
        member, self.last = self.items[len(self.met)], self.items[self.length - 1]
        self.met.append(member)
        return member

    cdef bint has_lost_members(self) except -1:
        if len(self.items) < self.length:
            return True
        if self.length == 0 or self.items[self.length - 1] is self.last:
            return False
        return self.items[self.length - 1] != self.last
