"""A hash whose fields may have deadlines. Other hashes are plain dicts.

Deadlines are as for keys: positive on the log's clock, negative on the wall clock (`data.store`).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from typing import Any, Final

_HEAP_SPARE: Final = 64


def _item(time_ms: int, name: Any) -> tuple[int, bool, str, Any]:
    """Ties are broken the same way on every node."""
    is_text = type(name) is str
    return time_ms, is_text, name if is_text else repr(name), name


class Timetable(dict[Any, int]):
    """Maps names to times on one clock, and finds the earliest. Set times only with `put`.

    Each name has an item in the heap at its time or earlier, so postponing it costs nothing.
    """

    __slots__ = ("_heap",)

    def __init__(self) -> None:
        self._heap: list[tuple[int, bool, str, Any]] = []

    def put(self, name: Any, time_ms: int) -> None:
        old, self[name] = self.get(name), time_ms
        if old is not None and old <= time_ms:
            return
        if len(self._heap) < 2 * len(self) + _HEAP_SPARE:
            heapq.heappush(self._heap, _item(time_ms, name))
        else:
            self._heap = [_item(at, one) for one, at in self.items()]
            heapq.heapify(self._heap)

    def first(self) -> tuple[int, Any] | None:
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

    def due(self, now_ms: int) -> set[Any]:
        """The names whose time has come. Only that part of the heap is visited."""
        found, places = set(), [0]
        while places:
            at = places.pop()
            if at < len(self._heap) and self._heap[at][0] <= now_ms:
                name = self._heap[at][3]
                if self.get(name, now_ms + 1) <= now_ms:
                    found.add(name)
                places += (2 * at + 1, 2 * at + 2)
        return found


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
        for field, value, deadline in zip(flat[::3], flat[1::3], flat[2::3], strict=True):
            self[field] = value
            if deadline is not None:
                self.set_deadline(field, deadline)

    def flat(self) -> list[Any]:
        """Each field, followed by its value and by its deadline or None."""
        return [part for field in self for part in (field, self[field], self.deadline(field))]

    def deadline(self, field: Any) -> int | None:
        times, dates = self.timetables
        return -dates[field] if field in dates else times.get(field)

    def set_deadline(self, field: Any, deadline: int) -> None:
        self.timetables[deadline >= 0].pop(field, None)
        self.timetables[deadline < 0].put(field, abs(deadline))

    def persist(self, fields: Iterable[Any]) -> None:
        """Remove the deadlines of these fields."""
        for field in fields:
            for timetable in self.timetables:
                timetable.pop(field, None)

    def __delitem__(self, field: Any) -> None:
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
