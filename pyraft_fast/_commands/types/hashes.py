"""A hash whose fields may have deadlines. Other hashes are plain dicts.

Deadlines are as for keys: positive on the log's clock, negative on the wall clock (`state.store`).
"""

from __future__ import annotations

import heapq
from bisect import bisect_right, insort
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from typing import Any, Final

from pyraft_fast._native._raw_text import decode_raw

_HEAP_SPARE: Final = 64
_HEAP_WALK_COST: Final = 64  # deadlines that a `DueCount` takes in the time of one heap item


def _item(time_ms: int, name: Hashable) -> tuple[int, bool, str, Hashable]:
    """Ties are broken the same way on every node."""
    return time_ms, type(name) is str, name if type(name) is str else repr(name), name


class DueCount:
    """Counts the times that have come. A query costs only the distinct times since the last one."""

    def __init__(self, times: Iterable[int]) -> None:
        self._counts = Counter(times)
        self._times = sorted(self._counts)
        self._now_ms = -1
        self.due = 0  # at `_now_ms`

    def add(self, time_ms: int, count: int) -> None:
        if time_ms not in self._counts:
            insort(self._times, time_ms)
        self._counts[time_ms] += count
        if time_ms <= self._now_ms:
            self.due += count

    def move_to(self, now_ms: int) -> None:
        """Time can also go back: a write runs at the time of its entry, and a read later."""
        old, new = bisect_right(self._times, self._now_ms), bisect_right(self._times, now_ms)
        self.due += sum(map(self._counts.__getitem__, self._times[old:new]))
        self.due -= sum(map(self._counts.__getitem__, self._times[new:old]))
        self._now_ms = now_ms


class Timetable(dict[Any, int]):
    """Maps names to times on one clock, and finds the earliest. Change it with `put` or `remove`.

    Each name has an item in the heap at its time or earlier, so postponing it costs nothing.
    """

    __slots__ = ("_count", "_heap", "_latest_ms", "_survivor", "_visits")

    def __init__(self) -> None:
        self._heap: list[tuple[int, bool, str, Any]] = []
        self._latest_ms = 0  # no time is later
        self._survivor: Any = None  # the name that was last seen to have that time
        self._count: DueCount | None = None  # only while many names are due
        self._visits = 0  # to the heap, by counts without it

    def put(self, name: Hashable, time_ms: int) -> None:
        if time_ms >= self._latest_ms:
            self._latest_ms, self._survivor = time_ms, name
        old, self[name] = self.get(name), time_ms
        if self._count is not None:
            self._count.add(time_ms, 1)
            self._uncount(self._count, old)
        if old is not None and old <= time_ms:
            return
        if len(self._heap) < 2 * len(self) + _HEAP_SPARE:
            heapq.heappush(self._heap, _item(time_ms, name))
        else:
            self._heap = [_item(at, field) for field, at in self.items()]
            heapq.heapify(self._heap)

    def remove(self, name: Hashable) -> None:
        """Remove a name, if it is there."""
        old = self.pop(name, None)
        if self._count is not None:
            self._uncount(self._count, old)

    def _uncount(self, count: DueCount, time_ms: int | None) -> None:
        if time_ms is not None:
            count.add(time_ms, -1)
        if not count.due:
            self._count = None

    def first(self) -> tuple[int, Hashable] | None:
        """The earliest time and its name."""
        heap = self._heap
        while heap:
            at, name = heap[0][0], heap[0][3]
            time_ms = self.get(name, -1)
            if time_ms == at:
                return at, name
            if time_ms > at:
                heapq.heapreplace(heap, _item(time_ms, name))
            else:
                heapq.heappop(heap)
        return None

    def has_due(self, now_ms: int) -> bool:
        first = self.first()
        return first is not None and first[0] <= now_ms

    def are_all_due(self, now_ms: int) -> bool:
        """Every command on the hash asks this, so the answer rarely takes a pass over the names."""
        if not self or self._latest_ms <= now_ms:
            return True
        if self.get(self._survivor, 0) > now_ms or not self.has_due(now_ms):
            return False
        self._survivor = max(self, key=self.__getitem__)
        self._latest_ms = self[self._survivor]
        return self._latest_ms <= now_ms

    def count_due(self, now_ms: int) -> int:
        if self._count is None:
            # Walk the heap until that has cost as much as counting all times once.
            few = self.due(now_ms, len(self) // _HEAP_WALK_COST - self._visits)
            if few is not None:
                self._visits += len(few)
                return len(few)
            self._count, self._visits = DueCount(self.values()), 0
        self._count.move_to(now_ms)
        return self._count.due

    def due(self, now_ms: int, visits_max: int) -> set[Hashable] | None:
        """The names whose time has come, or None if more items of the heap than that are due."""
        found, places = set(), [0]
        while places and visits_max >= 0:
            at = places.pop()
            if at < len(self._heap) and self._heap[at][0] <= now_ms:
                name = self._heap[at][3]
                if self.get(name, now_ms + 1) <= now_ms:
                    found.add(name)
                places += (2 * at + 1, 2 * at + 2)
                visits_max -= 1
        return None if places else found


class ExpiringHash(dict[Any, Any]):
    """A dict in which removing a field removes its deadline too.

    Only the store knows when to look at it, so every copy that a program makes is a plain dict.
    """

    __slots__ = ("timetables",)

    def __init__(self, fields: Any = ()) -> None:
        super().__init__(fields)
        self.timetables = Timetable(), Timetable()  # by the log's clock, and by the wall clock

    @classmethod
    def of_flat(cls, flat: list[Any]) -> ExpiringHash:
        """The inverse of `flat`."""
        made = cls()
        made.add_flat(flat)
        return made

    def add_flat(self, flat: list[Any]) -> None:
        """Add what `flat` returns. These fields must not have deadlines yet."""
        times, dates = self.timetables
        for at in range(0, len(flat), 3):
            field, value, deadline = flat[at : at + 3]
            field = decode_raw(field)  # a decoder cannot tell fields from values in this form
            self[field] = value
            if deadline is not None:
                (times if deadline >= 0 else dates).put(field, abs(deadline))

    def flat(self) -> list[object]:
        """Each field, followed by its value and by its deadline or None."""
        return [part for field in self for part in (field, self[field], self.deadline(field))]

    def deadline(self, field: Hashable) -> int | None:
        times, dates = self.timetables
        return -dates[field] if field in dates else times.get(field)

    def set_deadline(self, field: Hashable, deadline: int) -> None:
        self.timetables[deadline >= 0].remove(field)
        self.timetables[deadline < 0].put(field, abs(deadline))

    def persist(self, fields: Iterable[Hashable]) -> None:
        """Remove the deadlines of these fields."""
        for field in fields:
            for timetable in self.timetables:
                timetable.remove(field)

    def __delitem__(self, field: Hashable) -> None:
        super().__delitem__(field)
        self.persist((field,))

    def pop(self, field: Any, *default: Any) -> Any:
        self.persist((field,))
        return super().pop(field, *default)

    def popitem(self) -> tuple[Any, Any]:
        item = super().popitem()
        self.persist(item[:1])
        return item

    def clear(self) -> None:
        super().clear()
        self.timetables = Timetable(), Timetable()

    def __reduce__(self) -> tuple[Any, tuple[()], None, None, Iterator[tuple[Any, Any]]]:
        return dict, (), None, None, iter(self.items())
