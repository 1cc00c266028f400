"""A hash whose fields may have deadlines. Other hashes are plain dicts.

Deadlines are as for keys: positive on the log's clock, negative on the wall clock (`state.store`).
"""

from __future__ import annotations

import heapq
from collections.abc import Hashable, Iterable, Iterator
from typing import Any, Final

from pyraft_fast._native._elements import count_between

_HEAP_SPARE: Final = 64
_HEAP_WALK_COST: Final = 64  # deadlines that a full pass covers in the time of one heap item


def _item(time_ms: int, name: Hashable) -> tuple[int, bool, str, Hashable]:
    """Ties are broken the same way on every node."""
    return time_ms, type(name) is str, name if type(name) is str else repr(name), name


class Timetable(dict[Any, int]):
    """Maps names to times on one clock, and finds the earliest. Set times only with `put`.

    Each name has an item in the heap at its time or earlier, so postponing it costs nothing.
    """

    __slots__ = ("_heap", "_latest_ms", "_survivor")

    def __init__(self) -> None:
        self._heap: list[tuple[int, bool, str, Any]] = []
        self._latest_ms = 0  # no time is later
        self._survivor: Any = None  # the name that was last seen to have that time

    def put(self, name: Hashable, time_ms: int) -> None:
        if time_ms >= self._latest_ms:
            self._latest_ms, self._survivor = time_ms, name
        old, self[name] = self.get(name), time_ms
        if old is not None and old <= time_ms:
            return
        if len(self._heap) < 2 * len(self) + _HEAP_SPARE:
            heapq.heappush(self._heap, _item(time_ms, name))
        else:
            self._heap = [_item(at, field) for field, at in self.items()]
            heapq.heapify(self._heap)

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
        few = self.due(now_ms, len(self) // _HEAP_WALK_COST)
        return count_between(self, self, 0, now_ms) if few is None else len(few)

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
            field, self[flat[at]], deadline = flat[at : at + 3]
            if deadline is not None:
                (times if deadline >= 0 else dates).put(field, abs(deadline))

    def flat(self) -> list[object]:
        """Each field, followed by its value and by its deadline or None."""
        return [part for field in self for part in (field, self[field], self.deadline(field))]

    def deadline(self, field: Hashable) -> int | None:
        times, dates = self.timetables
        return -dates[field] if field in dates else times.get(field)

    def set_deadline(self, field: Hashable, deadline: int) -> None:
        self.timetables[deadline >= 0].pop(field, None)
        self.timetables[deadline < 0].put(field, abs(deadline))

    def persist(self, fields: Iterable[Hashable]) -> None:
        """Remove the deadlines of these fields."""
        for field in fields:
            for timetable in self.timetables:
                timetable.pop(field, None)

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
