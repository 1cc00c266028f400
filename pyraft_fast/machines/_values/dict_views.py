"""The dict views and iterators of a table. They follow its changes, as a dict's do.

They are in this package because codecs must recognize them, as in `return self.orders.values()`.
An item's *name* is the text under which its key is stored.
"""

from collections.abc import ItemsView, Iterator, KeysView, ValuesView
from itertools import islice
from typing import Any, Protocol


class ViewedTable(Protocol):
    """A `StoredDict` of `_state`, which imports this package. `Any` is a program's key or value."""

    resizes: int  # changes whenever the table loses a key

    def __contains__(self, key: object, /) -> bool: ...
    def __getitem__(self, key: Any, /) -> Any: ...
    def __reversed__(self) -> Iterator[Any]: ...

    def in_order(self, backwards: bool, /) -> Iterator[str]:
        """Iterate over the names of the items."""

    def fetch(self, name: str, /) -> Any:
        """Return an item's value."""

    def fetch_item(self, name: str, /) -> tuple[Any, Any]:
        """Return an item's key and value."""

    def loop_values(self, backwards: bool, /) -> Iterator[Any]:
        """Iterate over the values, and decode one at a time."""

    def loop_items(self, backwards: bool, /) -> Iterator[tuple[Any, Any]]:
        """The same for pairs of key and value."""


class TableKeys(KeysView[Any]):
    """The result of `keys()`."""

    _mapping: ViewedTable

    def __reversed__(self) -> Iterator[Any]:
        return reversed(self._mapping)


class TableValues(ValuesView[Any]):
    """The result of `values()`. It can be indexed, for programs that expect a list."""

    _mapping: ViewedTable

    def __iter__(self) -> Iterator[Any]:
        return self._walk(False)

    def __reversed__(self) -> Iterator[Any]:
        return self._walk(True)

    def __contains__(self, value: object) -> bool:
        return value in iter(self)

    def __getitem__(self, at: Any) -> Any:
        if type(at) is not int:
            return [*self][at]

        # A negative index walks backwards: -1 skips no item, -2 skips one, and so on.
        table = self._mapping
        for name in islice(table.in_order(at < 0), ~at if at < 0 else at, None):
            return self._item(name)
        raise IndexError("list index out of range")

    def _item(self, name: str) -> Any:
        return self._mapping.fetch(name)

    def _walk(self, backwards: bool) -> Iterator[Any]:
        return self._mapping.loop_values(backwards)


class TableItems(TableValues, ItemsView[Any, Any]):
    """The result of `items()`."""

    def __contains__(self, item: Any) -> bool:
        is_known = type(item) is tuple and len(item) == 2 and item[0] in self._mapping

        # `in` compares by identity first and then by equality, as a real dict's view does.
        return is_known and item[1] in (self._mapping[item[0]],)

    def _item(self, name: str) -> Any:
        return self._mapping.fetch_item(name)

    def _walk(self, backwards: bool) -> Iterator[Any]:
        return self._mapping.loop_items(backwards)


def skipping_removed(table: ViewedTable, keys: Iterator[Any]) -> Iterator[Any]:
    """Iterate over `keys`, and skip those that the loop's body has removed from the table."""
    # The generator is separate so that `resizes` is read now, and not at the first `next`.
    return _skipping_removed(table, keys, table.resizes)


def _skipping_removed(table: ViewedTable, keys: Iterator[Any], resizes: int) -> Iterator[Any]:
    for key in keys:
        if table.resizes == resizes or key in table:  # `in` raises if the command has ended
            yield key
