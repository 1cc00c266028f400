"""Expires the fields of hashes. As with keys, log entries remove them and reads only hide them.

A hash keeps its own deadlines, so they follow it through RENAME and snapshots. Each database has an
index of its hashes by their earliest deadline. The index may be early, and may name keys that are
gone. It is corrected before it is believed, so its history never decides what expires.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from pyraft_fast._commands.types.hashes import ExpiringHash, Timetable

_SWEEP_SPARE: Final = 64


class FieldExpiry:
    """The index of one store, which owns it."""

    __slots__ = ("_store", "_swept", "_timetables")

    def __init__(self, store: Any) -> None:
        self._store = store
        self.clear()

    def clear(self) -> None:
        self._timetables = Timetable(), Timetable()  # as in `ExpiringHash`
        self._swept = 0  # the size of the index after the last sweep

    def exchange(self, other: FieldExpiry) -> None:
        self._timetables, other._timetables = other._timetables, self._timetables

    def schedule(self, key: Any, value: ExpiringHash) -> None:
        """Call this when a hash comes to a key, or has got a deadline."""
        self._store.has_expiring_fields = True
        for index, timetable in zip(self._timetables, value.timetables, strict=True):
            if (first := timetable.first()) is not None:
                index.put(key, first[0])
        if sum(map(len, self._timetables)) > 2 * self._swept + _SWEEP_SPARE:
            for index in self._timetables:
                for gone in [one for one in index if self._hash_at(one) is None]:
                    del index[gone]
            self._swept = sum(map(len, self._timetables))

    def _hash_at(self, key: Any) -> ExpiringHash | None:
        value = dict.get(self._store.data, key)
        return value if type(value) is ExpiringHash else None

    def _first(self, clock: int) -> tuple[int, Any] | None:
        """The earliest deadline on one clock, and the key of its hash."""
        index = self._timetables[clock]
        while (listed := index.first()) is not None:
            value = self._hash_at(listed[1])
            actual = None if value is None else value.timetables[clock].first()
            if actual is None:
                del index[listed[1]]
            elif actual[0] == listed[0]:
                return listed
            else:
                index.put(listed[1], actual[0])
        return None

    def _clocks(self) -> tuple[int, int]:
        return self._store.now_ms, self._store.wall_ms

    def may_have_due(self, now_ms: int, wall_ms: int) -> bool:
        time, date = self._timetables[0].first(), self._timetables[1].first()
        return (time is not None and time[0] <= now_ms) or (date is not None and date[0] <= wall_ms)

    def deadlines_ms(self) -> list[int]:
        """The earliest deadline of each clock, converted to the log's."""
        firsts = zip((self._first(0), self._first(1)), (0, self._store.shift_ms), strict=True)
        return [first[0] - shift_ms for first, shift_ms in firsts if first is not None]

    # Reads

    def is_due(self, value: ExpiringHash, field: Any) -> bool:
        deadline = value.deadline(field)
        return deadline is not None and bool(self._store.is_due(deadline))

    def due(self, value: ExpiringHash) -> set[Any]:
        """The fields that have expired, but that the log has not removed yet."""
        (times, dates), (now_ms, wall_ms) = value.timetables, self._clocks()
        return times.due(now_ms) | dates.due(wall_ms)

    def is_over(self, value: ExpiringHash) -> bool:
        """Whether all fields have expired, and with them the key."""
        if not value or sum(map(len, value.timetables)) < len(value):
            return False
        pairs = zip(value.timetables, self._clocks(), strict=True)
        return all(at <= now for timetable, now in pairs for at in reversed(timetable.values()))

    def keys_over(self) -> set[Any]:
        """The keys whose fields have all expired, but that the log has not removed yet."""
        (times, dates), (now_ms, wall_ms) = self._timetables, self._clocks()
        found = ((key, self._hash_at(key)) for key in times.due(now_ms) | dates.due(wall_ms))
        return {key for key, value in found if value is not None and self.is_over(value)}

    def visible(self, value: ExpiringHash, fields: Iterable[Any] | None = None) -> dict[Any, Any]:
        """A dict without the expired fields, which has at least the others among `fields`."""
        due = self.due(value) if fields is None else {f for f in fields if self.is_due(value, f)}
        if not due:
            return value
        return {f: value[f] for f in fields or value if f not in due and f in value}

    # Writes

    def drop_due(self, key: Any, value: ExpiringHash, fields: Iterable[Any]) -> None:
        """Remove the expired ones among these fields, before a write uses them."""
        due = [field for field in fields if self.is_due(value, field)]
        for field in due:
            value.pop(field, None)
        if due:
            self._report(key, is_gone=False)

    def remove_key(self, key: Any) -> None:
        """Remove a hash whose last field has expired."""
        self._store.clear_ttl(key)
        del self._store.data[key]
        self._report(key, is_gone=True)

    def remove_due(self, count_max: int) -> int:
        """Remove up to `count_max` expired fields, and return how many were removed."""
        count = 0
        for clock, now_ms in enumerate(self._clocks()):
            while (listed := self._first(clock)) is not None and listed[0] <= now_ms:
                if count == count_max:
                    self._store.tracker.is_behind = True
                    return count
                count += self._remove_from(listed[1], clock, now_ms, count_max - count)
        return count

    def _remove_from(self, key: Any, clock: int, now_ms: int, count_max: int) -> int:
        value: ExpiringHash = dict.__getitem__(self._store.data, key)
        count, timetable = 0, value.timetables[clock]
        while count < count_max and (first := timetable.first()) and first[0] <= now_ms:
            value.pop(first[1], None)
            count += 1
        if value:
            self._report(key, is_gone=False)
        else:
            self.remove_key(key)
        return count

    def _report(self, key: Any, is_gone: bool) -> None:
        self._store.watches.touched(key)
        self._store.changes.fields_expired(key, self._store.number, is_gone)
