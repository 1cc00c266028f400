"""Stateless cursors for SCAN, HSCAN, SSCAN and ZSCAN.

Elements are visited in the order of the CRC-32 of their bytes, and a cursor is the hash to continue
from. A cursor therefore stays valid on another node, after a restart and after any change. An
element that exists for the whole scan is always returned.

The first call starts building an index by hash, a `HashOrder`. That takes 0.1 s per million
elements, so it is done in steps. In the meantime a new scan gets the *early* elements, whose hashes
are below `EARLY_END`, as the build finds them. So there are three kinds of cursors:

    0                    a new scan
    below 2**32          a hash; the scan gets empty pages until the index is complete
    serial * 2**32 + n   the scan has got n early elements from the build with that serial number;
                         a node that does not have that build starts the scan over

Such pages depend on how far one node has got. A script that every node runs needs *repeatable*
pages instead, for which the index is completed first.
"""

import sys
from collections.abc import Hashable, Sequence
from typing import Any, Final, Protocol

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._elements import EARLY_END, HashOrder, text_chars
from pyraft_fast._store import rules
from pyraft_fast._store.background_jobs import BackgroundJobs
from pyraft_fast._store.behaviour import Behaviour
from pyraft_fast._store.interfaces import Database
from pyraft_fast._store.types import RedisSet, SortedSet

KEPT_SECONDS: Final = 3600  # how long an unused index is kept; it takes about 10 bytes per element
DEFAULT_COUNT: Final = 10
DEFAULT_PAGES: Final = 100  # with the default count, pages grow once a scan needs more than this
DEFAULT_PAGE_MAX: Final = 250
ORDERS_MAX: Final = 1024  # cached indexes in one database
HASHES: Final = 1 << 32  # the number of CRC-32 values

_KEYSPACE: Final = sentinel("_KEYSPACE")  # the key under which the keyspace's own index is kept


class ScannedDatabase(Database, Protocol):
    """The members of `Store` that scans need."""

    background_jobs: BackgroundJobs
    behaviour: Behaviour

    def allows(self, level: int) -> bool: ...


def elements_of(value: object) -> dict[Any, Any] | None:
    """The dict whose keys are a value's elements, or None for other types."""
    if isinstance(value, dict):
        return value
    if isinstance(value, RedisSet):
        return value.places
    return value.scores if isinstance(value, SortedSet) else None


def whole_order(names: dict[Any, Any]) -> HashOrder:
    """Index all names at once."""
    order = HashOrder()
    order.read(names, sys.maxsize)
    return order


def repeatable_page(
    order: HashOrder, names: dict[Any, Any], cursor: int, count: int
) -> tuple[int, list[Any]]:
    """A page that is the same on every node. `order` must have read all of `names`."""
    start = cursor if cursor < HASHES else 0  # larger cursors belong to a single node
    after, page = order.page(names, start, count) or (0, [])
    # Names with the same hash come in the order of the dict, which a snapshot may change.
    return after, sorted(page, key=str)


class _CachedIndex:
    """The index of one collection, and how long it has been unused."""

    __slots__ = ("idle_seconds", "order")

    def __init__(self) -> None:
        self.order = HashOrder()
        self.idle_seconds = 0


class Scans:
    """A cache of indexes for running scans. Any of them can be dropped at any time."""

    __slots__ = ("_generation", "_indexes", "_store")

    def __init__(self, store: ScannedDatabase) -> None:
        self._store = store
        self._indexes: dict[Any, _CachedIndex] = {}  # by key, least recently used first
        # The keyspace's `generation` at the last `repeatable_keys`. That counter changes whenever
        # keys may have moved within the dict.
        self._generation = -1

    def clear(self) -> None:
        """Drop all indexes."""
        self._indexes.clear()

    def keys(self, cursor: int, count: int) -> tuple[int, Sequence[Any]]:
        """Return the next cursor (0 when done) and about `count` keys, starting at `cursor`."""
        return self._step(_KEYSPACE, self._store.data, cursor, count)

    def keys_by_hash(self, start: int, count: int) -> tuple[int, Sequence[Any]] | None:
        """Like `keys`, with only hashes as cursors. Returns None while the index is incomplete.

        Each call does one step of indexing, so the caller just asks again.
        """
        data, order = self._store.data, self._order(_KEYSPACE)
        is_indexed = order.read(data, thresholds.scan_step_keys)
        return order.page(data, start, count) if is_indexed else None

    def repeatable_keys(self, cursor: int, count: int) -> tuple[int, Sequence[Any]]:
        """Like `keys`, but the same on every node. It completes the index at once."""
        data = self._store.data
        # The index refers to keys by their positions in the dict, which may have changed. Its own
        # test for that can miss a change, so we rebuild it.
        if self._generation != data.generation:
            self._generation = data.generation
            self._indexes.pop(_KEYSPACE, None)

        order = self._order(_KEYSPACE)
        order.read(data, sys.maxsize)
        return repeatable_page(order, data, cursor, count)

    def elements(
        self, key: Hashable, value: Any, cursor: int, count: int
    ) -> tuple[int, Sequence[Any]]:
        """Like `keys`, for the elements of one value. A small collection is returned whole."""
        source = elements_of(value)
        if source is None:
            return 0, list(value)
        if len(source) > thresholds.whole_scan_elements_max:
            return self._step(key, source, cursor, count)
        is_long = text_chars(source) > thresholds.whole_scan_chars_max  # too much for one reply
        if is_long and self._store.allows(rules.PAGED_LONG_ELEMENTS):
            return repeatable_page(whole_order(source), source, cursor, count)
        return 0, value.items.copy() if type(value) is RedisSet else list(value)

    def second_passed(self) -> None:
        """Drop indexes that are unused or whose collection is gone."""
        for name, kept in list(self._indexes.items()):
            kept.idle_seconds += 1
            if kept.idle_seconds > KEPT_SECONDS or self._source(name) is None:
                del self._indexes[name]

    def _continue_indexing(self) -> bool:
        """A background job: continue building the most recently requested index."""
        for name in reversed(self._indexes):
            order, source = self._indexes[name].order, self._source(name)
            if source is not None and not order.complete:
                order.read(source, thresholds.scan_step_keys)
                return True
        return False

    def _source(self, name: Hashable) -> dict[Any, Any] | None:
        """The dict that an index covers, or None if it is gone or too small to need an index."""
        data = self._store.data
        # `dict.get` neither unpacks the value nor reports a fetch to the tracker.
        source = data if name is _KEYSPACE else elements_of(dict.get(data, name))
        return source if source and len(source) > thresholds.whole_scan_elements_max else None

    def _order(self, name: Hashable) -> HashOrder:
        """Get or create an index, and mark it as the most recently used."""
        kept = self._indexes.pop(name, None) or _CachedIndex()
        kept.idle_seconds = 0
        self._indexes[name] = kept
        if len(self._indexes) > ORDERS_MAX:
            del self._indexes[next(iter(self._indexes))]
        return kept.order

    def _step(
        self, name: Hashable, source: dict[Any, Any], cursor: int, count: int
    ) -> tuple[int, Sequence[Any]]:
        """Do one step of indexing, and return the next cursor and a page of `source`."""
        if cursor == 0 and len(source) <= count:
            return 0, list(source)
        if count == DEFAULT_COUNT and cursor != 0:
            # Each page costs a round trip to a majority, and COUNT is only a hint. Newer versions
            # of redis-cli spell the default out, so an explicit 10 is treated the same way. The
            # first page stays small, since a client may want no more than that.
            count = max(count, min(len(source) // DEFAULT_PAGES, DEFAULT_PAGE_MAX))

        order = self._order(name)
        # This is `_next_page`, except at an old level whose cursors have another format.
        next_page = self._store.behaviour.scan_step(self._store, self._next_page)
        page: tuple[int, Sequence[Any]] | None = None
        # If the index turns out to be stale, the next `read` begins to rebuild it.
        while page is None:
            is_indexed = order.read(source, thresholds.scan_step_keys)
            if not is_indexed:
                self._store.background_jobs.add(self._continue_indexing)
            page = next_page(order, source, is_indexed, cursor, count)
        return page

    def _next_page(
        self, order: HashOrder, source: dict[Any, Any], is_indexed: bool, cursor: int, count: int
    ) -> tuple[int, Sequence[Any]] | None:
        """Return the next cursor and a page, or None if the index is stale and must be rebuilt."""
        serial, start = divmod(cursor, HASHES)
        is_from_this_build = serial == order.serial
        is_hash = 0 < cursor < HASHES
        starts_during_build = not is_indexed and not is_hash
        if is_from_this_build or starts_during_build:
            seen, keys = order.early(source, start if is_from_this_build else 0)
            # Once the index is complete, all early elements have been sent. The scan then goes on
            # by hash, from where those end.
            next_cursor = EARLY_END if is_indexed else order.serial * HASHES + seen
            return next_cursor, keys

        if not is_indexed:
            return cursor, ()
        # A serial number here is that of another build, so the scan starts over.
        return order.page(source, 0 if serial else start, count)
