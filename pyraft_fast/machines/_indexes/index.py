"""Ordered indexes over the tables of a machine: their declaration, and their queries.

The `Index` in a class body is only a declaration. For each node's machine, `Index.over` makes a
copy that is bound to that node's table. Its methods each build one `Query`, which does the work.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import wraps
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, Generic, ParamSpec, TypeVar

from pyraft_fast._native._index import name_in
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import CommandError as CommandError  # earlier releases offered it here
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._indexes.entries import BY_KEY, Layout, count_equal, fields_of_bound
from pyraft_fast.machines._indexes.indexer import Entries, Indexer
from pyraft_fast.machines._indexes.layers import TOP
from pyraft_fast.machines._indexes.query import Query
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

P = ParamSpec("P")
R = TypeVar("R")
V = TypeVar("V")
Where = Callable[[V], object] | None
SHARDS: Final = 61  # has no effect, but earlier releases offered it


@dataclass
class Page(Generic[V]):
    """Some items of an index. Pass `next` as `after` to get more; it is None on the last page."""

    items: list[V]
    next: str | None


def _warning_of_lone_bound(query: Callable[P, R]) -> Callable[P, R]:
    """Warn about `by_author.keys(7)`, which reads like a lookup and means "from 7 on"."""

    @wraps(query)
    def checked(*args: P.args, **kwargs: P.kwargs) -> R:
        # The two arguments are `self` and `low`.
        if len(args) == 2 and args[1] is not None and "high" not in kwargs:
            index: Any = args[0]
            index._order.warn_lone_bound(query.__name__)
        return query(*args, **kwargs)

    return checked


class Index(Generic[V]):
    """The items of a table in the order of some of their fields.

        by_price: Index[Seat] = Index("seats", "price")

    Without fields it orders the values themselves. A field may be a property. If it is a list or a
    set, an item appears once for each of its elements.

    A subscript selects the items whose first fields equal it, and is an index over the other
    fields: `by_state["acme", State.OPEN].count()`. Only a subscript finds items with a None.

    `low=` and `high=` select a range. They are inclusive, and None means no bound. With several
    fields, a bound is a value of the first field or a tuple for the first few. Equal items are in
    the order of their keys.

    With `unique`, a write that leaves two items with the same fields raises `Duplicate`.
    """

    _order: Order
    _equal: tuple[Any, ...] = ()  # the subscript

    def __init__(self, table: str, *fields: str, unique: bool = False) -> None:
        self.table = table
        self.fields = fields
        self.unique = unique

    @classmethod
    def by_key(cls, table: str) -> Index[V]:
        """An index of all items in the order of their keys.

        The parts of a tuple key are its fields, so `lines[order_id].values()` selects the keys
        `(order_id, ...)`. An item keeps its place however it changes.
        """
        return cls(table, *BY_KEY)

    def __repr__(self) -> str:
        return f"Index{(self.table, *self.fields)!r}" + ", unique" * self.unique

    def __getitem__(self, fields: Any) -> Index[V]:
        """The items whose first fields are equal to these, which may be None."""
        equal = self._equal + (fields if isinstance(fields, tuple) else (fields,))
        if len(equal) > self._order.field_count:
            raise TypeError(f"{self._order.entries.name} has fewer fields than this subscript")

        # A shallow copy, which bypasses `__init__` and our `__setattr__`.
        selected: Index[V] = Index.__new__(Index)
        attributes = selected.__dict__
        attributes.update(self.__dict__)
        attributes["_equal"] = equal
        return selected

    # These methods exist only to raise helpful errors. A type checker must not see them, or it
    # would accept a loop over an index.
    if TYPE_CHECKING:
        __iter__ = None
    else:

        def __iter__(self) -> Iterator[Any]:
            raise self._no_container("loop over {0}.values(), {0}.keys() or {0}.items()")

        def __reversed__(self) -> Iterator[Any]:
            raise self._no_container("loop over {0}.values(reverse=True)")

        def __len__(self) -> int:
            raise self._no_container("call {0}.count(), or {0}.values() for a list")

        def __contains__(self, value: object) -> bool:
            raise self._no_container("test {0}[value].count(), or look in {0}.values()")

        def _no_container(self, advice: str) -> TypeError:
            name = self._order.entries.name if "_order" in vars(self) else "index"
            name += "[...]" if self._equal else ""
            return TypeError(f"{name} is a query, not a list: {advice.format(name)}")

        def __setattr__(self, name: str, value: Any) -> None:
            """Refuse `by_email[email].name = name`, which would change no item."""
            if self._equal and not self._order.is_replayed:
                index = self._order.entries.name
                raise AttributeError(
                    f"{index}[...] is a selection, not an item: set {name} on {index}[...].get(), "
                    f"or on each of {index}[...].values()"
                )
            super().__setattr__(name, value)

    def __bool__(self) -> bool:
        """Whether a subscript has selected any item. An index without one is always true."""
        return not self._equal or bool(self.keys(limit=1))

    @_warning_of_lone_bound
    def values(
        self,
        low: Any = None,
        high: Any = None,
        *,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[V]:
        """The values from `low` to `high`, after the first `offset`. A write may change them."""
        return self._query(low, high).values(reverse, limit, offset)

    @_warning_of_lone_bound
    def keys(
        self,
        low: Any = None,
        high: Any = None,
        *,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[Any]:
        """The keys that these items have in their table."""
        return self._query(low, high).keys(reverse, limit, offset)

    @_warning_of_lone_bound
    def items(
        self,
        low: Any = None,
        high: Any = None,
        *,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[tuple[Any, V]]:
        """Their keys and values."""
        query = self._query(low, high)
        return [*map(query.item, query.names(reverse, limit, offset))]

    @_warning_of_lone_bound
    def count(self, low: Any = None, high: Any = None) -> int:
        """How many items lie from `low` to `high`."""
        return self._query(low, high).count()

    def get(self, value: Any = ...) -> V | None:
        """The first item that has this value, or None. A subscript's `get` needs no value.

        None matches no item, not even inside a tuple.
        """
        if value is None:
            return None
        # As a bound, `("ann", None)` would match all of Ann's items, and `()` every item. A
        # replayed write skips this check, since it must get the result of earlier releases.
        if isinstance(value, tuple) and not self._order.is_replayed:
            fields_left = self._order.fields_for_get() - len(self._equal)
            if not 0 < len(value) <= fields_left or any(field is None for field in value):
                return None
        # A bound of None means no bound, so `get()` gives the subscript's first item.
        bound = None if value is ... else value
        matches: list[V] = self._query(bound, bound).values(False, 1, 0)
        return matches[0] if matches else None

    @_warning_of_lone_bound
    def page(
        self,
        low: Any = None,
        high: Any = None,
        *,
        after: str | None = None,
        limit: int = 100,
        reverse: bool = False,
        where: Where[V] = None,
    ) -> Page[V]:
        """Up to `limit` values that follow the cursor `after`, which is an earlier page's `next`.

        An item whose fields stay the same is on exactly one page, whatever happens to the others.
        `where` filters the values. One call tries at most 1,000 of them, or `limit` if that is
        more, so a page may be short or empty and still have a `next`.
        """
        query = self._query(low, high)
        return Page(*query.page(query.fetch, after, limit, reverse, where))

    @_warning_of_lone_bound
    def page_items(
        self,
        low: Any = None,
        high: Any = None,
        *,
        after: str | None = None,
        limit: int = 100,
        reverse: bool = False,
        where: Where[V] = None,
    ) -> Page[tuple[Any, V]]:
        """Like `page`, with pairs of key and value."""
        query = self._query(low, high)
        return Page(*query.page(query.item, after, limit, reverse, where))

    def _query(self, low: Any, high: Any) -> Query:
        order = self._order
        if order.has_text_order:
            order.check_range(low, high, len(self._equal))
        return Query(order.indexer, order.entries, low, high, self._equal)

    def check(self, where: str, tables: Mapping[str, tuple[ValueType, ValueType]]) -> None:
        """Raise ConfigError unless the table exists and the fields can always be compared."""
        if not all(isinstance(name, str) for name in (self.table, *self.fields)):
            raise ConfigError(f'{where}: an index takes names, as in Index("seats", "price")')
        if self.table not in tables:
            raise ConfigError(f"{where}: the machine has no dict called {self.table!r}")
        try:
            # Each table has the types of its keys and of its values. `Layout` checks the fields.
            Layout(tables[self.table][1], self.fields)
        except TypeError as error:
            raise ConfigError(f"{where}: {error}") from None

    def over(self, table: StoredDict, name: str = "") -> Index[V]:
        """Return a copy of this declaration that is bound to one node's table."""
        bound: Index[V] = Index(self.table, *self.fields, unique=self.unique)
        bound._order = Order(table, self.fields, self.unique, name)
        return bound


class Order:
    """Connects a bound `Index`, and all its subscripts, to its entries on one node.

    The indexes of a table share their `Indexer`, so that a changed item is decoded only once.
    """

    def __init__(
        self, table: StoredDict, fields: tuple[str, ...], unique: bool = False, name: str = ""
    ) -> None:
        # All versions of a class share the list `views`, but each needs its own indexer.
        known = [view for view in table.views if isinstance(view, Indexer) and view.table is table]
        self.indexer = known[0] if known else Indexer(table)
        self.entries = Entries(Layout(table.form, fields, table.names), unique, name)
        self.indexer.add(self.entries)
        # An index by keys that have no order has no columns. It still takes one subscript, so that
        # the query can explain the problem.
        self.field_count = len(self.entries.layout.queried) or 1
        self.has_text_order = self.entries.layout.has_text_order
        self._warnings: set[tuple[str, str]] = set()  # the (command, text) pairs that were logged

    @property
    def is_replayed(self) -> bool:
        """Whether every node runs this write, and some may lack our checks for misleading queries.

        We must then skip those checks too. Otherwise the write would fail here and succeed on a
        node with an earlier release, and their states would diverge.
        """
        return self.indexer.is_replayed()

    def fields_for_get(self) -> int:
        """Return the length of the longest tuple for which `Index.get` runs a query.

        A write that every node runs may select from an index by key only once the cluster's level
        allows that. Until then, such a query raises TypeError, but `get((1, 2))` must give None, as
        on nodes with an earlier release. Returning 1 makes `get` stop before the query.
        """
        if self.entries.layout.is_by_key and not self.indexer.has_key_ranges():
            return 1
        return self.field_count

    def _warn(self, text: str) -> None:
        command = self.indexer.table.transaction.command
        if (command, text) not in self._warnings:
            self._warnings.add((command, text))
            logger.warning("%s %s", command, text)

    def warn_lone_bound(self, method: str) -> None:
        """Log, once for each command's name, that a query with one positional value is a range."""
        name = self.entries.name
        self._warn(
            f"calls {name}.{method}(value), which also selects all greater values. For that value "
            f"alone, write {name}[value].{method}(); for the range, {name}.{method}(low=value)"
        )

    def check_range(self, low: Any, high: Any, selected_fields: int) -> None:
        """Raise TypeError for a range of numbers or addresses that are sorted by their text.

        For other such types, like paths, the order of the text may be just what is meant. They get
        a warning, unless the bound is itself text.
        """
        # The order does not matter for fields that the subscript or two equal bounds fix.
        equal_fields = count_equal(low, high)
        columns = self.entries.layout.columns[selected_fields + equal_fields :]
        for bound in (low, high):
            for column, value in zip(columns, fields_of_bound(bound)[equal_fields:], strict=False):
                if not column.is_sorted_as_text:
                    continue
                problem = (
                    f"{self.entries.name} sorts {'.'.join(column.path) or 'its values'} as text, "
                    "in which 10 comes before 9. Index a property of a record that returns an int, "
                    "a float or a str in the order that you need"
                )
                if column.misorders(value) and not self.is_replayed:
                    raise TypeError(f"this range would miss items, because {problem}")
                if not isinstance(value, str):
                    self._warn(f"asks for a range, but {problem}")

    def names(self, low: Any, high: Any, limit: int | None, reverse: bool) -> list[str]:
        """Return the names of the items within the bounds.

        This and the next four methods stay because release 0.3 offers them.
        """
        return Query(self.indexer, self.entries, low, high, ()).names(reverse, limit, 0)

    def count(self, low: Any, high: Any) -> int:
        """How many items lie within the bounds."""
        return Query(self.indexer, self.entries, low, high, ()).count()

    def start(self) -> None:
        """Begin to build the table's indexes."""
        self.indexer.start()

    def stop(self) -> None:
        """Empty the table's indexes, and stop following it."""
        self.indexer.stop()

    def update(self, names: Iterable[str]) -> None:
        """Follow a change to these items in the store."""
        self.indexer.update(names)

    def duplicates(self) -> Iterator[tuple[Any, Any]]:
        """Yield the keys of neighbouring items with equal fields. Call it inside a command.

        Even a unique index can have some, if they were stored before it was declared. We look only
        at the stored entries, without any uncommitted changes.
        """
        self.indexer.table.walk()
        self.indexer.prepare(self.entries)
        # The range ends before the entries with a None, which never count as duplicates.
        named = ((entry, name_in(entry)) for entry in self.entries.between(b"", TOP))
        # Without its end, which identifies the item, an entry has only the indexed fields.
        cut = ((entry.removesuffix(self.indexer.end_of(name)), name) for entry, name in named)
        for (fields, name), (others, other) in pairwise(cut):
            if fields == others:
                yield self.indexer.table.key_of(name), self.indexer.table.key_of(other)
