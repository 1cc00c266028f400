"""The views and iterators of a machine's dict. They follow its changes, as a dict's do.

A loop decodes a few items at a time, and forgets those that the command has neither changed nor
kept. So a search through a million items needs no more memory than one through a hundred.
"""

from __future__ import annotations

from collections.abc import ItemsView, Iterator, KeysView, ValuesView
from itertools import islice, tee
from typing import Any, Final

from pyraft_fast._native._borrow import Borrowed

CHUNK_ITEMS_MAX: Final = 32


class TableKeys(KeysView[Any]):
    """The result of `keys()`."""

    _mapping: Any

    def __reversed__(self) -> Iterator[Any]:
        keys: Iterator[Any] = reversed(self._mapping)
        return keys


class TableValues(ValuesView[Any]):
    """The result of `values()`. It can be indexed, since it used to be a list."""

    _mapping: Any

    def __iter__(self) -> Iterator[Any]:
        return self._walk(False)

    def __reversed__(self) -> Iterator[Any]:
        return self._walk(True)

    def __contains__(self, value: object) -> bool:
        return value in iter(self)

    def __getitem__(self, at: Any) -> Any:
        return [*self][at]

    def _walk(self, backwards: bool) -> Iterator[Any]:
        table = self._mapping
        return guarded(table, _values(table, table.in_order(backwards)))


class TableItems(TableValues, ItemsView[Any, Any]):
    """The result of `items()`."""

    def __contains__(self, item: Any) -> bool:
        is_known = type(item) is tuple and len(item) == 2 and item[0] in self._mapping
        return is_known and item[1] in (self._mapping[item[0]],)

    def _walk(self, backwards: bool) -> Iterator[Any]:
        table = self._mapping
        for_keys, names = tee(table.in_order(backwards))
        return guarded(table, zip(table.keys_of(for_keys), _values(table, names), strict=True))


def guarded(table: Any, items: Iterator[Any]) -> Iterator[Any]:
    """The same items, with a RuntimeError once the table gains or loses a key."""
    table.is_iterated = True
    return _guarded(table, items, table.resizes)


def _guarded(table: Any, items: Iterator[Any], resizes: int) -> Iterator[Any]:
    if table.resizes == resizes:
        for item in items:
            yield item
            if table.resizes != resizes:
                break
        else:
            return
    table.walk()  # raises if the command has ended
    raise RuntimeError(f"{table.title} changed size during iteration: loop over a list() of it")


def _values(table: Any, names: Iterator[str]) -> Iterator[Any]:
    form = table.form
    if form.is_fixed or form.is_opaque or table.is_incomplete or table.work.savepoint is not None:
        return map(table.fetch, names)
    return _borrowed_values(table, names, frozenset(form.classes))


def _borrowed_values(table: Any, names: Iterator[str], records: frozenset[type]) -> Iterator[Any]:
    borrowed: list[Borrowed] = []
    count = 1  # grows, since the loop may end early
    while chunk := [*islice(names, count)]:
        held, changes = table.held, table.changes
        new = [name for name in chunk if name not in held and name not in changes]
        held.update(zip(new, table.fetch_all(new), strict=True))
        borrowed.append(Borrowed(held, new, records))
        for name in chunk:
            yield held[name] if name in held else table.fetch(name)
        if len(borrowed) > 1:  # the loop's variable still refers to a value of the newer one
            borrowed.pop(0).give_back(table.set_names)
        count = min(2 * count, CHUNK_ITEMS_MAX)
    for last in borrowed:
        last.give_back(table.set_names)
