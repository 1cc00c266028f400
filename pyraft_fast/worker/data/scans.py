"""Cursors of SCAN and its kin, which need no memory on any node.

Elements are visited in the order of a hash of their bytes (crc32, the same everywhere), and a
cursor is the hash to go on from. So a cursor is good on another node, after a restart and after any
change, and an element that stays from the first call to the last is always visited.

What finds the elements by their hashes, a `HashOrder`, is made here when somebody walks. That takes
a tenth of a second for a million elements, so they are read bit by bit. Meanwhile a walk gets those
with the lowest hashes as they turn up: its cursor says how many of them it has, and of which
reading. To other nodes that means nothing, and the walk begins anew there. One that comes with a
hash gets empty pages until all is read.

At level 1 some nodes may be of release 02851c3. They have the same order, and cursors that hold a
hash and above it the version of the data when the walk began, so that is what everybody gives out.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast._elements import EARLY_END, HashOrder
from pyraft_fast.worker.types import RedisSet, SortedSet

SMALL: Final = 512  # elements of one key that are handed out in one go
READ_KEYS: Final = 1 << 14  # in a call, while the order is not known: some milliseconds
KEPT_SECONDS: Final = 3600  # without a call; some ten bytes an element
DEFAULT_COUNT: Final = 10
DEFAULT_PAGES: Final = 100  # with the default count, pages grow once a scan needs more than this
DEFAULT_PAGE_MAX: Final = 250
ORDERS_MAX: Final = 1024
HASHES: Final = 1 << 32
VERSIONS: Final = 1 << 31  # that a cursor of release 02851c3 tells apart

_KEYSPACE: Final = object()  # stands for it among the names of keys


def elements_of(value: Any) -> dict[Any, Any] | None:
    """The dict that has the elements of a value as its keys; None for what has none."""
    if isinstance(value, dict):
        return value
    if isinstance(value, RedisSet):
        return value.places
    return value.scores if isinstance(value, SortedSet) else None


class _Kept:
    """The order of one collection, and for how long nobody has asked for it."""

    __slots__ = ("idle_seconds", "order")

    def __init__(self) -> None:
        self.order = HashOrder()
        self.idle_seconds = 0


class Scans:
    """The orders of what is being walked through; any of them may be forgotten at any time."""

    __slots__ = ("_kept", "_store")

    def __init__(self, store: Any) -> None:
        self._store = store
        self._kept: dict[Any, _Kept] = {}  # by key, the one used last at the end

    def clear(self) -> None:
        """Forget everything."""
        self._kept.clear()

    def keys(self, cursor: int, count: int) -> tuple[int, Sequence[Any]]:
        """Up to about `count` keys from `cursor` on, and the next cursor (0: done)."""
        return self._step(_KEYSPACE, self._store.data, cursor, count)

    def elements(self, key: Any, value: Any, cursor: int, count: int) -> tuple[int, Sequence[Any]]:
        """The same for the elements of one key; a small collection goes in one piece."""
        source = elements_of(value)
        if source is None or len(source) <= SMALL:
            return 0, list(value)
        return self._step(key, source, cursor, count)

    def second_passed(self) -> None:
        """Forget orders that nobody asks for, or whose collections are no more."""
        for name, kept in list(self._kept.items()):
            kept.idle_seconds += 1
            if kept.idle_seconds > KEPT_SECONDS or self._source(name) is None:
                del self._kept[name]

    def _read_on(self) -> bool:
        """A chore: read more of the order that was asked for last."""
        for name in reversed(self._kept):
            order, source = self._kept[name].order, self._source(name)
            if source is not None and not order.complete:
                order.read(source, READ_KEYS)
                return True
        return False

    def _source(self, name: Any) -> dict[Any, Any] | None:
        data = self._store.data
        source = data if name is _KEYSPACE else elements_of(dict.get(data, name))
        return source if source and len(source) > SMALL else None

    def _order(self, name: Any) -> HashOrder:
        kept = self._kept.pop(name, None) or _Kept()
        kept.idle_seconds = 0
        self._kept[name] = kept
        if len(self._kept) > ORDERS_MAX:
            del self._kept[next(iter(self._kept))]
        return kept.order

    def _step(
        self, name: Any, source: dict[Any, Any], cursor: int, count: int
    ) -> tuple[int, Sequence[Any]]:
        if cursor == 0 and len(source) <= count:
            return 0, list(source)
        if count == DEFAULT_COUNT:
            # Each page costs a round trip to a majority, and COUNT is only a hint. Newer versions
            # of redis-cli spell the default out, so an explicit 10 is treated the same way.
            count = max(count, min(len(source) // DEFAULT_PAGES, DEFAULT_PAGE_MAX))
        order = self._order(name)
        go_on = self._go_on if self._store.level > 1 else self._go_on_mixed
        page = None
        while page is None:
            is_read = order.read(source, READ_KEYS)
            if not is_read:
                self._store.chores.add(self._read_on)
            page = go_on(order, source, is_read, cursor, count)
        return page

    def _go_on(
        self, order: HashOrder, source: dict[Any, Any], is_read: bool, cursor: int, count: int
    ) -> tuple[int, Sequence[Any]] | None:
        serial, start = divmod(cursor, HASHES)
        is_own = serial == order.serial
        if is_own or not (is_read or 0 < cursor < HASHES):
            seen, keys = order.early(source, start if is_own else 0)
            return EARLY_END if is_read else order.serial * HASHES + seen, keys
        if not is_read:
            return cursor, ()
        return order.page(source, 0 if serial else start, count)

    def _go_on_mixed(
        self, order: HashOrder, source: dict[Any, Any], is_read: bool, cursor: int, count: int
    ) -> tuple[int, Sequence[Any]] | None:
        """The same while some nodes may be of release 02851c3."""
        version, start = divmod(cursor, HASHES)
        version = version or self._store.version % VERSIONS or 1
        page = order.page(source, start, count) if is_read else (start, ())
        if page is None or (is_read and page[0] == 0):
            return page
        return version * HASHES + page[0], page[1]
