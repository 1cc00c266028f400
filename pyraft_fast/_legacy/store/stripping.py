"""What levels 2 to 9 do with a value that a handler must not store: they delete it."""

from typing import Any, Final

from pyraft_fast._legacy.store.undo import put_entries_back
from pyraft_fast._store import rules
from pyraft_fast._store.pruning import prune_value
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.types import RedisList
from pyraft_fast._store.unstorable import StorableTest, fault_of, snapshot_fault

STRIPPED_VALUE: Final = (
    "put a value that cannot be stored deep into a list or dict. All such values in it were "
    "deleted. If they replaced data that you need, copy this node's data directory now, before a "
    "snapshot, and use `pyraft-fast log` and `restore --before-index` on the copy: {0}"
)


class Stripper:
    """Cleans up after one handler."""

    def __init__(self, store: Store, handler: str | None, is_storable: StorableTest) -> None:
        self._store = store
        self._handler = handler
        self._is_storable = is_storable

    def mend(self, keys: list[Key], saved: dict[Key, Any]) -> None:
        """Put back what was saved, remove the unstorable values that remain, and raise TypeError.

        A container is left alone if its saved contents cannot be stored either.
        """
        store, reason = self._store, ""
        for key in keys:
            contents = saved.get(key)
            copies = contents if isinstance(contents, tuple) else [contents]
            if not all(map(self._is_storable, copies)):
                continue
            value = store.data[key]
            reason = reason or fault_of(key, value, self._is_storable)
            self._put_back(value, contents)
            if not self._is_storable(store.data[key]):
                store.databases.warnings.warn(self._handler, STRIPPED_VALUE, reason)
            prune_value(
                value, self._is_storable, 0, () if store.level >= rules.CUT_CYCLES else None
            )
        if reason:
            raise TypeError(reason)

    def strip(self, key: Key, value: object) -> str:
        """Remove what would make snapshots fail from a container, and say why. Or return ""."""
        if not snapshot_fault(value):
            return ""
        reason = fault_of(key, value, self._is_storable)
        self._store.databases.warnings.warn(self._handler, STRIPPED_VALUE, reason)
        prune_value(value, self._is_storable, 0, ())
        return reason

    def _put_back(self, value: object, saved: Any) -> None:
        if isinstance(value, dict):
            put_entries_back(value, saved, self._store.tracker.stored.named(value))
        elif isinstance(value, (list, RedisList)) and saved is not None:
            value[:] = saved
        elif isinstance(value, tuple) and saved is not None:
            for part, old in zip(value, saved, strict=True):
                self._put_back(part, old)
