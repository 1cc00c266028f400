"""Expires the fields of hashes. As with keys, log entries remove them and reads only hide them.

A hash keeps its own deadlines, so they follow it through RENAME and snapshots. To find the next
field to expire without visiting every hash, each database has an index of its hashes by their
earliest deadline.

Commands do not update the index when they remove a deadline or a hash. Suppose fields expire at 10
and 30, and HDEL removes the first: the index still says 10. A node that has loaded a snapshot since
has 30. So we check an index entry against its hash before we act on it, and both nodes remove the
same fields.

A `clock` here is 0 for the log's clock, and 1 for the wall clock (see `store`).
"""

import sys
from collections.abc import Hashable, Iterable
from typing import Any, Final, Protocol

from pyraft_fast._native._deadlines import FieldDeadlines
from pyraft_fast._store.interfaces import Database
from pyraft_fast._store.observers import KeyObservers
from pyraft_fast._store.types.hashes import ExpiringHash
from pyraft_fast._store.watches import Watches

_SWEPT_PER_KEY: Final = 2  # index entries that are checked for each one that is added


class ObservedDatabase(Database, Protocol):
    """The members of `Store` that the index needs."""

    changes: KeyObservers
    watches: Watches
    has_expiring_fields: bool

    def mark_behind(self) -> None: ...


class FieldExpiry:
    """Finds, hides and removes the expired fields in one store."""

    __slots__ = ("_indexes", "_store", "_swept")

    def __init__(self, store: ObservedDatabase) -> None:
        self._store = store
        self.clear()

    def clear(self) -> None:
        # A hash may have deadlines on both clocks, so there is one index for the log's clock and
        # one for the wall clock. The latter holds negative deadlines, as everywhere.
        self._indexes = FieldDeadlines(), FieldDeadlines()
        self._swept = [0, 0]  # the number of the entry that was checked last, in each index

    def exchange(self, other: FieldExpiry) -> None:
        self._indexes, other._indexes = other._indexes, self._indexes

    def schedule(self, key: Hashable, value: ExpiringHash) -> None:
        """Index a hash. Call this after it is stored at a key, or a field has got a deadline."""
        self._store.has_expiring_fields = True
        for clock in 0, 1:
            first = value.field_deadlines.first(clock)
            if first is None:
                continue
            index = self._indexes[clock]
            if index.peek(key) is None:
                self._sweep(clock)
            index.set(key, -first[0] if clock else first[0])

    def _sweep(self, clock: int) -> None:
        """Check a few keys of an index, and forget those whose hashes are gone.

        Deleting a hash does not tell the index. We check more keys than we add, so that stale ones
        cannot pile up.
        """
        index = self._indexes[clock]
        for _ in range(min(_SWEPT_PER_KEY, len(index))):
            self._swept[clock] = (self._swept[clock] - 1) % len(index)
            key = index.key_at(self._swept[clock])
            if self._store.data.kind(key) is not ExpiringHash:
                index.discard(key)

    def _hash_at(self, key: Hashable) -> ExpiringHash | None:
        data = self._store.data
        return data.live(key) if data.kind(key) is ExpiringHash else None

    def _first(self, clock: int) -> tuple[int, Hashable] | None:
        """The earliest deadline on one clock and the key of its hash. Corrects stale entries."""
        index = self._indexes[clock]
        while (listed := index.first(clock)) is not None:
            value = self._hash_at(listed[1])
            actual = None if value is None else value.field_deadlines.first(clock)
            if actual is None:
                index.discard(listed[1])
            elif actual[0] == listed[0]:
                return listed
            else:
                index.set(listed[1], -actual[0] if clock else actual[0])
        return None

    def _clocks(self) -> tuple[int, int]:
        return self._store.now_ms, self._store.wall_ms

    def may_have_due(self, now_ms: int, wall_ms: int) -> bool:
        times, dates = self._indexes
        return times.has_due(now_ms, wall_ms) or dates.has_due(now_ms, wall_ms)

    def deadlines_ms(self) -> list[int]:
        """The earliest deadline of each clock, converted to the log's."""
        firsts = zip((self._first(0), self._first(1)), (0, self._store.shift_ms), strict=True)
        return [first[0] - shift_ms for first, shift_ms in firsts if first is not None]

    # Reads

    def is_due(self, value: ExpiringHash, field: Hashable) -> bool:
        deadline = value.deadline(field)
        return deadline is not None and self._store.is_due(deadline)

    def has_due(self, value: ExpiringHash) -> bool:
        return value.field_deadlines.has_due(self._store.now_ms, self._store.wall_ms)

    def count_due(self, value: ExpiringHash) -> int:
        """How many fields have expired that the log has not removed yet."""
        return value.field_deadlines.count_due(*self._clocks())

    def are_all_due(self, value: ExpiringHash) -> bool:
        """Whether all fields have expired, and with them the key."""
        # A field without a deadline keeps the hash alive.
        if not value or len(value.field_deadlines) < len(value):
            return False
        return value.field_deadlines.are_all_due(*self._clocks())

    def are_all_due_at(self, key: Hashable) -> bool:
        """Like `are_all_due`, by key. A packed hash is read only if it may have due fields."""
        for index in self._indexes:
            # A stale entry can only be too early, so if it is not due, no field on its clock is.
            earliest = index.peek(key)
            if earliest is not None and self._store.is_due(earliest):
                return self.are_all_due(self._store.data.get_unpacked(key))
        return False

    def expired_hashes(self) -> list[Hashable]:
        """The keys whose fields have all expired, but that the log has not removed yet."""
        keys: set[Any] = set()
        for index in self._indexes:
            keys.update(index.due_keys(*self._clocks(), sys.maxsize) or ())
        kind = self._store.data.kind
        return [key for key in keys if kind(key) is ExpiringHash and self.are_all_due_at(key)]

    def visible(self, value: ExpiringHash, fields: Iterable[Any] | None = None) -> dict[Any, Any]:
        """Return the hash as a read should see it, without its expired fields.

        If `fields` is given, only those count. It may be `value` itself: do not change it.
        """
        if not self.has_due(value):
            return value
        if fields is not None:
            return {f: value[f] for f in fields if f in value and not self.is_due(value, f)}
        return value.field_deadlines.without_due(value, *self._clocks())

    # Writes

    def drop_due(self, key: Hashable, value: ExpiringHash, fields: Iterable[Hashable]) -> None:
        """Remove the expired ones among these fields, before a write uses them.

        This never removes the key. The caller must first deal with a hash whose fields have all
        expired, as `Store.find_for_write` does.
        """
        if not self.has_due(value):
            return
        due = [field for field in fields if self.is_due(value, field)]
        for field in due:
            value.pop(field, None)
        if due:
            self._report(key, due)

    def remove_key(self, key: Hashable) -> None:
        """Remove a hash whose last field has expired."""
        self._store.clear_ttl(key)
        del self._store.data[key]
        self._report(key, None)

    def remove_due(self, count_max: int) -> int:
        """Remove up to `count_max` expired fields, and return how many were removed."""
        count = 0
        for clock, now_ms in enumerate(self._clocks()):
            while (listed := self._first(clock)) is not None and listed[0] <= now_ms:
                if count == count_max:
                    self._store.mark_behind()  # expired fields remain for later entries
                    return count
                count += self._remove_from(listed[1], clock, now_ms, count_max - count)
        return count

    def _remove_from(self, key: Hashable, clock: int, now_ms: int, count_max: int) -> int:
        """Remove up to `count_max` expired fields of one hash, and return how many were removed."""
        value: ExpiringHash = self._store.data.live(key)
        journal = self._store.tracker.journal
        if journal.is_open:
            journal.save(value)
            journal.expiring_hashes.add(key)
        due: list[Any] = []
        deadlines = value.field_deadlines
        while len(due) < count_max and (first := deadlines.first(clock)) and first[0] <= now_ms:
            value.pop(first[1], None)
            due.append(first[1])

        if value:
            self._report(key, due)
        else:
            self.remove_key(key)
        return len(due)

    def _report(self, key: Hashable, fields: list[Hashable] | None) -> None:
        """Tell watches and subscribers that fields have expired; None means the whole hash."""
        self._store.watches.touched(key)
        self._store.changes.fields_expired(key, self._store.number, fields)
