"""Ordered indexes over the tables of a machine: their declaration, and their queries.

The `Index` in a class body is only a declaration. For each node's machine, `Index.over` makes a
copy that is bound to that node's table. Its methods each build one `Query`, which does the work.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Never

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._indexes.binding import IndexBinding
from pyraft_fast.machines._indexes.entries import BY_KEY, Entries, Layout
from pyraft_fast.machines._indexes.query import Query
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

type Where[V] = Callable[[V], object] | None


@dataclass
class Page[V]:
    """Some items of an index. Pass `next` as `after` to get more; it is None on the last page."""

    items: list[V]
    next: str | None


class Index[V]:
    """The items of a table in the order of some of their fields.

        by_price: Index[Seat] = Index("seats", "price")

    Without fields it orders the values themselves. A field may be a property. If it is a list or a
    set, an item appears once for each of its elements.

    A subscript selects the items whose first fields equal it, and is an index over the other
    fields: `by_state["acme", State.OPEN].count()`. None sorts first, and then NaN.

    `low=` and `high=` select a range. They are inclusive, and None means no bound. An item whose
    field is None or NaN lies in no range of that field. With several fields, a bound is a value of
    the first field or a tuple for the first few. Equal items are in the order of their keys.

    To index only some items, let a property return a list, which is empty for the others. If a
    property raises in a write, that write is undone. If it raises for a stored item, so do the
    queries that could find the item.

    With `unique`, a write that leaves two items with the same fields raises `Duplicate`. Any number
    of items may have None or NaN. The check runs when the write returns, so the write can swap two
    values, but cannot catch the error: look for a conflict with `get` first.

    `sums` names the fields for `sum`, as in `Index("events", "tenant", "at", sums="cents")` or
    `sums=["net", "tax"]`. Each is an int or a Decimal, and costs about as much as another index.
    For a dict of numbers, the name is "".

    Each query checks whether the command has changed the items that it holds. So if you run a query
    in each turn of a long loop, loop over `keys()` rather than `values()`. To replace all items,
    use `clear()` and `update()`, because every later query has to sort a newly assigned dict.
    """

    _binding: IndexBinding
    _subscript: tuple[Any, ...] = ()  # ("ann",) in `by_owner["ann"]`

    def __init__(
        self, table: str, *fields: str, unique: bool = False, sums: str | Iterable[str] = ()
    ) -> None:
        self.table = table
        self.fields = fields
        self.unique = unique
        self.sums = (
            tuple(sums) if isinstance(sums, Iterable) and not isinstance(sums, str) else (sums,)
        )

    @classmethod
    def by_key(cls, table: str, *, sums: str | Iterable[str] = ()) -> Index[V]:
        """An index of all items in the order of their keys.

        The parts of a tuple key are its fields, so `lines[order_id].values()` selects the keys
        `(order_id, ...)`. An item keeps its place however it changes.
        """
        return cls(table, *BY_KEY, sums=sums)

    def __repr__(self) -> str:
        sums = f", sums={self.sums!r}" if self.sums else ""
        return f"Index{(self.table, *self.fields)!r}" + ", unique" * self.unique + sums

    def __getitem__(self, fields: Any) -> Index[V]:
        """The items whose first fields are equal to these, which may be None."""
        subscript = self._subscript + (fields if isinstance(fields, tuple) else (fields,))
        if len(subscript) > self._binding.field_count:
            raise TypeError(f"{self._binding.entries.name} has fewer fields than this subscript")

        # A shallow copy, which bypasses `__init__` and our `__setattr__`.
        selected: Index[V] = Index.__new__(Index)
        attributes = selected.__dict__
        attributes.update(self.__dict__)
        attributes["_subscript"] = subscript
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
            name = self._binding.entries.name if "_binding" in vars(self) else "index"
            name += "[...]" if self._subscript else ""
            return TypeError(f"{name} is a query, not a list: {advice.format(name)}")

        def __setattr__(self, name: str, value: Any) -> None:
            """Refuse `by_email[email].name = name`, which would change no item."""
            if self._subscript and not self._binding.has_old_query_rules:
                index = self._binding.entries.name
                raise AttributeError(
                    f"{index}[...] is a selection, not an item: set {name} on {index}[...].get(), "
                    f"or on each of {index}[...].values()"
                )
            super().__setattr__(name, value)

    @property
    def __raft_advice__(self) -> str:
        """The end of the error for a command that returns or stores the index itself."""
        if "_binding" not in vars(self) or not self._binding.refuses_mistakes():
            return ""
        return ", since it is only a query: call its .values(), .keys() or .page()"

    def __bool__(self) -> bool:
        """Whether a subscript has selected any item. An index without one is always true."""
        return not self._subscript or bool(self.keys(limit=1))

    def values(
        self,
        *bounds: Never,
        low: Any = None,
        high: Any = None,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[V]:
        """The values from `low` to `high`, after the first `offset`. A write may change them."""
        return self._query(low, high, bounds).values(reverse, limit, offset)

    def keys(
        self,
        *bounds: Never,
        low: Any = None,
        high: Any = None,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[Any]:
        """The keys that these items have in their table."""
        return self._query(low, high, bounds).keys(reverse, limit, offset)

    def items(
        self,
        *bounds: Never,
        low: Any = None,
        high: Any = None,
        limit: int | None = None,
        offset: int = 0,
        reverse: bool = False,
    ) -> list[tuple[Any, V]]:
        """Their keys and values."""
        query = self._query(low, high, bounds)
        return [*map(query.item, query.names(reverse, limit, offset))]

    def count(self, *bounds: Never, low: Any = None, high: Any = None) -> int:
        """How many items lie from `low` to `high`."""
        return self._query(low, high, bounds).count()

    def distinct(
        self, *, low: Any = None, high: Any = None, limit: int | None = None, reverse: bool = False
    ) -> list[Any]:
        """The different values of the first field, in order. After a subscript, those of the next.

        It reads one item for each value. So `{name: index[name].sum("cents") for name in
        index.distinct()}` is quick, however many items each name has.
        """
        return self._query(low, high).distinct(self._subscript, reverse, limit)

    def sum(self, field: str, *, low: Any = None, high: Any = None) -> Any:
        """The exact sum of a field in `sums`, over the items that `count` counts. None adds 0.

        It has the field's type, and a Decimal has as many places as its longest summand.
        """
        entries = self._binding.summed.get(field)
        if entries is None:
            raise TypeError(
                f"{self._binding.entries.name} keeps no sum of {field!r}. Name that field in its "
                f"declaration, with sums={[*self.sums, field]!r}"
            )
        return self._query(low, high, (), entries).sum()

    def get(self, value: Any = ...) -> V | None:
        """The first item that has this value, or None. A subscript's `get` needs no value.

        None matches no item, not even inside a tuple.
        """
        if value is None:
            return None
        # As a bound, `("ann", None)` would match all of Ann's items, and `()` every item. Below
        # level 7, a write that every node runs must get those matches, because other nodes may lack
        # this check. `fields_for_get` is the number of fields, or 1 for an index by key from which
        # the level does not let this write select yet.
        if isinstance(value, tuple) and not self._binding.has_old_query_rules:
            fields_left = self._binding.fields_for_get() - len(self._subscript)
            if not 0 < len(value) <= fields_left or any(field is None for field in value):
                return None
        # A bound of None means no bound, so `get()` gives the subscript's first item.
        bound = None if value is ... else value
        matches: list[V] = self._query(bound, bound).values(False, 1, 0)
        return matches[0] if matches else None

    def page(
        self,
        *bounds: Never,
        low: Any = None,
        high: Any = None,
        after: str | None = None,
        limit: int = 100,
        reverse: bool = False,
        where: Where[V] = None,
    ) -> Page[V]:
        """Up to `limit` values that follow the cursor `after`, which is an earlier page's `next`.

        An item whose fields stay the same is on exactly one page, whatever happens to the others.
        `where` filters the values. One call tries at most 1,000 of them, or `limit` if that is
        more, so a page may be short or empty and still have a `next`.

        The cursor reveals the key and the indexed fields of the last item that was returned, and
        nothing of those that `where` has rejected. An invalid cursor raises `InvalidCursor`.
        """
        query = self._query(low, high, bounds)
        return Page(*query.page(query.fetch, after, limit, reverse, where))

    def page_items(
        self,
        *bounds: Never,
        low: Any = None,
        high: Any = None,
        after: str | None = None,
        limit: int = 100,
        reverse: bool = False,
        where: Where[V] = None,
    ) -> Page[tuple[Any, V]]:
        """Like `page`, with pairs of key and value."""
        query = self._query(low, high, bounds)
        return Page(*query.page(query.item, after, limit, reverse, where))

    def _query(
        self, low: Any, high: Any, bounds: tuple[Any, ...] = (), summed: Entries | None = None
    ) -> Query:
        binding = self._binding
        if bounds:
            low, high = binding.range_of(bounds, low, high)
        # Some types, such as IP addresses, are sorted by their text, in which 10 comes before 9.
        # `check_range` refuses a range over such a field.
        if binding.has_text_order:
            binding.check_range(low, high, len(self._subscript))
        return Query(binding.indexer, summed or binding.entries, low, high, self._subscript)

    def check(self, where: str, tables: Mapping[str, tuple[ValueType, ValueType]]) -> list[str]:
        """Raise ConfigError unless the table exists and the fields can always be compared.

        Returns the mistakes for which a node does not start.
        """
        if not all(isinstance(name, str) for name in (self.table, *self.fields, *self.sums)):
            raise ConfigError(f'{where}: an index takes names, as in Index("seats", "price")')
        if self.table not in tables:
            raise ConfigError(f"{where}: the machine has no dict called {self.table!r}")
        try:
            # Each table has the types of its keys and of its values. `Layout` checks the fields.
            layout = Layout(tables[self.table][1], self.fields)
            for field in self.sums:
                Layout(tables[self.table][1], self.fields, summed=field)
        except TypeError as error:
            raise ConfigError(f"{where}: {error}") from None
        return [
            f"{where} would sort this class of times as text, which is not the order of their "
            "instants. Declare datetime itself, or index a property that returns .timestamp()"
            for column in layout.columns
            if column.is_time_as_text
        ]

    def over(self, table: StoredDict, name: str = "") -> Index[V]:
        """Return a copy of this declaration that is bound to one node's table."""
        bound: Index[V] = Index(self.table, *self.fields, unique=self.unique, sums=self.sums)
        bound._binding = IndexBinding(table, self.fields, self.unique, self.sums, name)
        return bound
