"""The views and iterators of a machine's dict. They follow its changes, as a dict's do.

A loop decodes one item at a time, and forgets those that the command has neither changed nor
kept. So a search through a million items does not hold them all. `_loop` has the exceptions.

`table` and `_mapping` are a `_state.tables.StoredDict`. We set its `is_iterated` and
`has_read_items` to tell it how the running command has used it.
"""

from collections.abc import ItemsView, Iterator, KeysView, ValuesView
from itertools import islice
from typing import Any, Protocol

from pyraft_fast._native._borrow import Loop


class RunningCommand(Protocol):
    """The `MachineTransaction` of `_state`."""

    @property
    def savepoint(self) -> object:
        """None, except during a call through `self.other`."""


class ViewedTable(Protocol):
    """A `StoredDict` of `_state`, which imports this package."""

    has_str_keys: bool
    # The command has used `items()`, which counts as reading every item. At earlier levels, an item
    # that was read keeps its expiry in an update such as `table[key] = count + 1`.
    has_read_items: bool
    is_iterated: bool  # the command has begun a loop
    is_incomplete: bool  # stored items may still lack a generated default
    resizes: int  # changes whenever the table loses a key

    # These three are `ValueType`s. That class is built on the codecs, which import this module.
    key_form: Any
    form: Any
    value_codec: Any  # the variant of `form` that stores values at the cluster's level

    @property
    def transaction(self) -> RunningCommand:
        """The transaction of the running command."""

    @property
    def overlay(self) -> object:
        """The uncommitted changes of earlier writes. None unless the leader is running a write."""

    def __contains__(self, key: object, /) -> bool: ...
    def __getitem__(self, key: Any, /) -> Any: ...
    def __reversed__(self) -> Iterator[Any]: ...
    def __iter__(self) -> Iterator[Any]: ...
    def in_order(self, backwards: bool, /) -> Iterator[str]: ...
    def fetch(self, name: str) -> Any: ...
    def read_key(self, name: str) -> Any: ...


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
        return _loop(self._mapping, backwards, None)


class TableItems(TableValues, ItemsView[Any, Any]):
    """The result of `items()`."""

    def __contains__(self, item: Any) -> bool:
        is_known = type(item) is tuple and len(item) == 2 and item[0] in self._mapping

        # `in` compares by identity first and then by equality, as a real dict's view does.
        return is_known and item[1] in (self._mapping[item[0]],)

    def _item(self, name: str) -> Any:
        table = self._mapping
        table.has_read_items = True
        key = name if table.has_str_keys else table.read_key(name)
        return key, table.fetch(name)

    def _walk(self, backwards: bool) -> Iterator[Any]:
        table = self._mapping
        table.has_read_items = True
        # Simple keys, such as ints, are converted directly. Others go through `read_key`, which
        # raises TryAgain if another release has stored a key that we cannot read.
        key_of = table.key_form.key if table.key_form.is_simple else table.read_key
        return _loop(table, backwards, str if table.has_str_keys else key_of)


def _loop(table: ViewedTable, backwards: bool, key_of: Any) -> Iterator[Any]:
    """Iterate over a table's values, or over its items if `key_of` turns names into keys.

    The loop's body may change a value in place. `Loop` detects that by inspecting the objects that
    the value consists of, and forgets the unchanged ones. With `keeps_all` it forgets none, and
    leaves them to the transaction.
    """
    form, names = table.form, table.in_order(backwards)

    # A type is *fixed* if its values cannot change in place. A transaction does not hold those, so
    # there is nothing to forget. An *opaque* type has a mutable opaque class, which we cannot
    # inspect. While one machine calls another through `self.other(...)`, a savepoint refers to
    # every value that it might have to restore, so none may be forgotten.
    keeps_all = form.is_fixed or form.traits.is_opaque or table.transaction.savepoint is not None

    # An opaque class with a hash may still change in place, unseen by `Loop`. But up to level 9, it
    # counts as immutable: `value_codec` then lacks this trait, and may even be fixed.
    if form.traits.has_changing_hashables:
        codec = table.value_codec
        keeps_all = keeps_all or codec.is_fixed or codec.traits.has_changing_hashables

    # If stored items lack a generated default, a write must store those that it has seen, or the
    # next decoding would make up other values.
    keeps_all = keeps_all or (table.is_incomplete and table.overlay is not None)

    table.is_iterated = True
    return Loop(
        table, names, key_of, None if keeps_all else form.classes, form.traits.immutable_classes
    )


def skipping_removed(table: ViewedTable, keys: Iterator[Any]) -> Iterator[Any]:
    """Iterate over `keys`, and skip those that the loop's body has removed from the table."""
    table.is_iterated = True
    # The generator is separate so that `resizes` is read now, and not at the first `next`.
    return _skipping_removed(table, keys, table.resizes)


def _skipping_removed(table: ViewedTable, keys: Iterator[Any], resizes: int) -> Iterator[Any]:
    for key in keys:
        if table.resizes == resizes or key in table:  # `in` raises if the command has ended
            yield key
