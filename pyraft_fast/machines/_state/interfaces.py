"""The objects that other packages of `machines` attach to a transaction or to a store's view.

Those packages import this one, so we know their objects only by protocols. Each names the real
class, which documents the methods.
"""

from collections.abc import Iterable
from typing import Any, Protocol

from pyraft_fast._store.store import Store
from pyraft_fast.machines._state.write_set import WriteSet
from pyraft_fast.machines._values.value_type import ValueType

# A `StoreView`, whose module imports this one.
type AnyView = Any


class ChangeFeed(Protocol):
    """The `Feed` of `_feed`, which keeps recent changes for its readers.

    It is told when a view's changes are stored, an item expires, or the whole state is replaced.
    """

    def changed(self, view: AnyView, before: dict[str, Any] | None) -> None: ...
    def expired(self, view: AnyView, name: str, before: Any) -> None: ...
    def replaced(self) -> None: ...
    def overflows(self, count: int) -> bool: ...


class UndoLog(Protocol):
    """A `Savepoint` of `_classes`, which can undo a call through `self.other`.

    `note` saves an item before it is used, and `note_order` the order of a dict that is about to
    lose a key. `is_read` is True if the called method is a read, and `wait` has the exception if it
    has called `Machine.wait`.
    """

    is_read: bool
    wait: BaseException | None

    def note(self, view: WriteSet, name: str) -> None: ...
    def note_order(self, items: dict[str, Any]) -> None: ...


class DefaultRequests(Protocol):
    """The `DefaultWriter` of `_versions`, which stores the generated defaults that reads need.

    A `name` of None requests them for all items.
    """

    def request(self, view: AnyView, name: str | None) -> None: ...


class EarlierDefaults(Protocol):
    """A `FirstDefaults` of `_versions`, for fields whose default has changed.

    Old items that lack such a field must keep its first default. `add` registers those defaults by
    path, and `completed` returns a stored value with them filled in.
    """

    def add(self, form: ValueType, defaults: dict[str, Any], /) -> None: ...
    def completed(self, form: ValueType, stored: Any) -> Any: ...


class ItemConversion(Protocol):
    """A `Conversion` of `_versions`, for a table with items of an earlier version's type.

    `current` returns an item's converted value from `spare`, if there is one. `written` discards
    those of items that the new version has overwritten.
    """

    spare: Store

    def current(self, name: str, stored: Any) -> Any: ...
    def written(self, names: Iterable[str]) -> None: ...
