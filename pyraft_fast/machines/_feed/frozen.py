"""A point-in-time copy of one store of a machine, shared by the readers of its changes.

Stored values are immutable, so the serving thread only copies references to them. The expensive
work, building dicts and decoding values, is done later in the readers' threads.
"""

import threading
from collections.abc import Iterator, Mapping
from typing import Any, Final

from pyraft_fast._native._entry import Packed, unpacked
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

# One reader decodes at a time. More would be no faster, and would each compete with the serving
# thread for the interpreter lock.
_DECODING: Final = threading.RLock()


class FrozenItems:
    """The items of a store as they are now. Create it in the serving thread, use it in any."""

    def __init__(self, view: StoreView) -> None:
        self.view = view
        self._names = list(dict.keys(view.data))
        self._stored = list(dict.values(view.data))
        self._first_defaults = view.first_defaults
        self._by_key: dict[Any, Any] | None = None
        self._shared_values: list[Any] | None = None

    def _keys(self) -> Iterator[Any]:
        # A generator lets other threads run between items. Given plain lists, `dict` would hold the
        # interpreter lock until it had them all.
        view = self.view
        is_plain = not isinstance(view, StoredDict) or view.has_str_keys
        return (name if is_plain else key_of(view, name) for name in self._names)

    def _values(self) -> Iterator[Any]:
        # The store keeps strings with wide characters in a compact wrapper, `Packed`. We have
        # copied its raw values, so we must unwrap those ourselves.
        values = (unpacked(item)[1] if type(item) is Packed else item for item in self._stored)
        if self._first_defaults is None:
            return values
        return map(self._first_defaults.completed, map(self.view.form_of, self._names), values)

    def by_key(self) -> Mapping[Any, Any]:
        """Return the stored values by their decoded keys. All callers share the result."""
        with _DECODING:
            if self._by_key is None:
                self._by_key = dict(zip(self._keys(), self._values(), strict=True))
            return self._by_key

    def decode(self, form: ValueType) -> dict[Any, Any]:
        """A dict that the caller may change. Immutable values are decoded once for all callers."""
        with _DECODING:
            values = self._shared_values
            if values is None:
                values = [form.fetch(stored) for stored in self._values()]
            # A custom class with a hash passes for frozen, but some can still be changed in place.
            if form.is_frozen and not form.traits.has_changing_hashables:
                self._shared_values = values
            return dict(zip(self._keys(), values, strict=True))


class LazyItems(Mapping[Any, Any]):
    """A read-only view of stored values. Every access decodes a fresh copy of the value."""

    def __init__(
        self, view: StoredDict, stored: Mapping[Any, Any], frozen: FrozenItems | None = None
    ) -> None:
        self._frozen = frozen  # the feed shares the copy only while somebody refers to it
        self._stored = stored
        self._store_name = view.store_name
        self._fetch = view.form.fetch

    def __getitem__(self, key: Any) -> Any:
        return self._fetch(self._stored[key])

    def __contains__(self, key: object) -> bool:
        return key in self._stored

    def __iter__(self) -> Iterator[Any]:
        return iter(self._stored)

    def __len__(self) -> int:
        return len(self._stored)

    def __repr__(self) -> str:
        return f"<{len(self)} items of {self._store_name}>"


def key_of(view: StoreView, name: str) -> Any:
    """The key of an item in its dict, or None for a field that is not a dict."""
    if not isinstance(view, StoredDict):
        return None
    return view.key_of(name)
