"""Ordered indexes over the tables of a machine: their declaration, and their queries."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any, Final, Generic, TypeVar

from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._indexes.entries import TOP, Entry, Layout, read_cursor, write_cursor
from pyraft_fast.machines._indexes.indexer import Entries, Indexer
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

V = TypeVar("V")
SHARDS: Final = 61  # has no effect, but earlier releases offered it


@dataclass
class Page(Generic[V]):
    """Some items of an index. Pass `next` as `after` to get more; it is None on the last page."""

    items: list[V]
    next: str | None


class Index(Generic[V]):
    """The items of a table in the order of some of their fields.

        by_price: Index[Seat] = Index("seats", "price")

    Without fields it orders the values themselves. Items in which a field is None or NaN are left
    out. If a field is a list or a set, an item appears once for each of its elements.

    Bounds are inclusive, and None means no bound. With several fields, a bound is a value of the
    first field or a tuple for the first few.

    With `unique`, a write that leaves two items with the same fields raises `Duplicate`.
    """

    _order: Order

    def __init__(self, table: str, *fields: str, unique: bool = False) -> None:
        self.table = table
        self.fields = fields
        self.unique = unique

    def __repr__(self) -> str:
        return f"Index{(self.table, *self.fields)!r}" + ", unique" * self.unique

    def values(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[V]:
        """The values from `low` to `high`. A write may change them in place."""
        query = Query(self._order, low, high)
        return [query.fetch(entry[-1]) for entry in islice(query.entries(reverse), limit)]

    def keys(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[Any]:
        """The keys that these items have in their table."""
        names = self._order.names(low, high, limit, reverse)
        return [*map(self._order.indexer.table.key_of, names)]

    def items(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[tuple[Any, V]]:
        """Their keys and values."""
        query = Query(self._order, low, high)
        return [query.item(entry[-1]) for entry in islice(query.entries(reverse), limit)]

    def count(self, low: Any = None, high: Any = None) -> int:
        """How many items lie from `low` to `high`."""
        return self._order.count(low, high)

    def get(self, value: Any) -> V | None:
        """The first item that has this value, or None."""
        return None if value is None else next(iter(self.values(value, value, limit=1)), None)

    def page(
        self, low: Any = None, high: Any = None, *, after: str | None = None, limit: int = 100,
        reverse: bool = False,
    ) -> Page[V]:  # fmt: skip
        """Up to `limit` values that follow the cursor `after`, which is an earlier page's `next`.

        An item whose fields stay the same is on exactly one page, whatever happens to the others.
        """
        query = Query(self._order, low, high)
        return query.page(query.fetch, after, limit, reverse)

    def page_items(
        self, low: Any = None, high: Any = None, *, after: str | None = None, limit: int = 100,
        reverse: bool = False,
    ) -> Page[tuple[Any, V]]:  # fmt: skip
        """The same with pairs of key and value."""
        query = Query(self._order, low, high)
        return query.page(query.item, after, limit, reverse)

    def check(self, where: str, tables: Mapping[str, tuple[ValueType, ValueType]]) -> None:
        """Raise ConfigError unless the table exists and the fields can always be compared."""
        if not all(isinstance(name, str) for name in (self.table, *self.fields)):
            raise ConfigError(f'{where}: an index takes names, as in Index("seats", "price")')
        if self.table not in tables:
            raise ConfigError(f"{where}: the machine has no dict called {self.table!r}")
        try:
            Layout(tables[self.table][1], self.fields)
        except TypeError as error:
            raise ConfigError(f"{where}: {error}") from None

    def over(self, table: StoredDict) -> Index[V]:
        """This index for the table of one node."""
        bound: Index[V] = Index(self.table, *self.fields, unique=self.unique)
        bound._order = Order(table, self.fields, self.unique)
        return bound


class Order:
    """One index over the table of one node. The indexes of a table share their `Indexer`."""

    def __init__(self, table: StoredDict, fields: tuple[str, ...], unique: bool = False) -> None:
        known = [view for view in table.views if isinstance(view, Indexer) and view.table is table]
        self.indexer = known[0] if known else Indexer(table)
        self.entries = Entries(Layout(table.form, fields), unique)
        self.indexer.orders.append(self.entries)

    def names(self, low: Any, high: Any, limit: int | None, reverse: bool) -> list[str]:
        """The names of the items within the bounds, in order."""
        return [entry[-1] for entry in islice(Query(self, low, high).entries(reverse), limit)]

    def count(self, low: Any, high: Any) -> int:
        """How many items lie within the bounds."""
        return Query(self, low, high).count()

    def start(self) -> None:
        """See `View`."""
        self.indexer.start()

    def stop(self) -> None:
        """See `View`."""
        self.indexer.stop()

    def update(self, names: Iterable[str]) -> None:
        """See `View`."""
        self.indexer.update(names)


class Query:
    """The entries between two bounds. Those of the running command replace the stored ones."""

    def __init__(self, index: Order, low: Any, high: Any) -> None:
        indexer, order = index.indexer, index.entries
        table = self.table = indexer.table
        table.walk()
        indexer.prepare()
        self.fetch: Callable[[str], Any] = table.fetch
        self._indexer, self._order = indexer, order
        self._first, self._last = order.layout.bound(low), (*order.layout.bound(high), TOP)
        self._touched = {*table.held, *table.changes}
        assignments = table.transaction.assignments
        assigned = table if assignments is None else assignments.value_of(table)
        if assigned is table:
            values = {name: table.fetch(name) for name in self._touched if table.has(name)}
        else:
            values = {table.name_of(key): value for key, value in assigned.items()}
            self._touched.update(table.in_order())
            self.fetch = values.__getitem__
        self._own = self._within(order.layout.entries([*values], [*values.values()]))

    def _within(self, entries: list[Entry]) -> list[Entry]:
        return [entry for entry in entries if self._first < entry < self._last]

    def item(self, name: str) -> tuple[Any, Any]:
        """The key and the value of an item."""
        return self.table.key_of(name), self.fetch(name)

    def entries(self, reverse: bool) -> Iterator[Entry]:
        """The entries in order."""
        table, touched = self.table, self._touched
        found: Iterator[Entry] = self._order.sorted.irange(
            self._first, self._last, (False, False), reverse
        )
        if not (touched or table.may_have_due):
            return found
        found = (
            entry for entry in found if entry[-1] not in touched and table.was_there(entry[-1])
        )
        return iter(heapq.merge(found, sorted(self._own, reverse=reverse), reverse=reverse))

    def count(self) -> int:
        """How many entries there are."""
        if self.table.may_have_due:
            return sum(1 for _ in self.entries(False))
        entries = self._order.sorted
        try:
            stored: int = max(0, entries.bisect_left(self._last) - entries.bisect_left(self._first))
        except BaseException:  # a signal may have left the list's table of positions half built
            entries._index.clear()
            raise
        stale = self._within(self._indexer.entries_of(self._order, self._touched))
        return stored - len(stale) + len(self._own)

    def page(
        self, get: Callable[[str], V], after: str | None, limit: int, reverse: bool
    ) -> Page[V]:
        """The entries that follow a cursor. It holds the item's name too, so it is never a tie."""
        if limit < 1:
            raise CommandError(f"a page needs a limit of at least 1, not {limit}")
        if after:
            try:
                self._skip(read_cursor(after), reverse)
            except (TypeError, ValueError, ArithmeticError):
                raise CommandError(f"{after!r:.100} is not a cursor of this index") from None
        entries = [*islice(self.entries(reverse), limit + 1)]
        following = write_cursor(entries[limit - 1]) if len(entries) > limit else None
        return Page([get(entry[-1]) for entry in entries[:limit]], following)

    def _skip(self, cursor: Entry, reverse: bool) -> None:
        # Comparing part by part raises for a cursor of another index.
        sample = next(chain(self._order.sorted, self._own), cursor)
        for pair in zip(sample, cursor, strict=True):
            min(pair)
        if reverse:
            self._last = min(self._last, cursor)
        else:
            self._first = max(self._first, cursor)
        self._own = self._within(self._own)
