"""Puts a container's old contents back after a handler has left an unstorable value in it.

    ticket = node.data["ticket"]
    ticket["tags"] = {"urgent"}      # a set; we find it only when the handler returns

The node saves a small container whole when a handler fetches it, and of a larger one only the
entries that are likely to change (`StoredContainers.back_up`). Restoring that can itself lose data:

    job = node.data["todo"].pop()
    job["tags"] = {"urgent"}
    node.data["done"].append(job)    # with the old "done" back, the job would be in neither list

So we undo a change only if the handler has changed no other key, and if the result has the digest
that the container had before. Otherwise the data stay as Python has left them.

The digest of a large container covers only part of it, and the job may have come from another part.
There we take back nothing but the unstorable values themselves. The handler's write then ends as if
its assignment had raised the error.

Below level 12, `OldChecker.refuse` calls `undo` after the handler has ended.
"""

from collections.abc import Iterable
from typing import Any, Final

from pyraft_fast._native._keyspace import StoredContainers, storable_with_enums
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet, SortedSet
from pyraft_fast._store.unstorable import CONTAINERS, parts

_ABSENT: Final = sentinel("_ABSENT")


def undo(store: Store, keys: list[Key], saved: dict[Key, Any]) -> bool:
    """Restore all of these keys from their `saved` contents, or none. Returns whether it has.

    A key that the handler has created is deleted. `saved` has None for a list that was too large to
    save, which cannot be restored.
    """
    stored = store.tracker.stored
    if stored.may_have_changed_others(store.data, keys):
        return False

    # Rebuild and verify every old value before changing anything.
    old_values = {}
    for key in keys:
        if stored.has_created(key):
            continue
        if saved.get(key) is None:
            return False
        new = store.data.live(key)
        old = _rebuild(new, saved[key], stored)
        if not (storable_with_enums(old) and stored.is_as_fetched(key, old)):
            return False
        if not (stored.digests_all_of(old) or _differs_only_in_faults(old, new)):
            return False
        old_values[key] = old

    for key in keys:
        if key in old_values:
            store.data.keep(key, old_values[key])  # its deadline stays
        else:
            store.delete(key)
        stored.forget_change(key)
    return True


def _differs_only_in_faults(old: object, new: object) -> bool:
    """Whether going back from `new` to `old` discards nothing that could have been stored."""
    if old is new:
        return True
    if type(new) not in CONTAINERS:
        return not storable_with_enums(new) or old == new
    if type(old) is not type(new):
        return False
    old_parts = dict(parts(old))
    return all(
        _differs_only_in_faults(old_parts.get(place, _ABSENT), part) for place, part in parts(new)
    )


def _rebuild(value: Any, saved: Any, stored: StoredContainers) -> object:
    """Build the old container from `value` and its backup, or return None. Changes neither."""
    if isinstance(value, dict):
        old = type(value)(value)
        if isinstance(value, ExpiringHash):
            old = ExpiringHash.of_flat(value.flat())
        put_entries_back(old, saved, set(stored.named(old)))
        return old
    if isinstance(value, SortedSet) and isinstance(saved, dict):
        return SortedSet(saved.items())
    if isinstance(value, (list, tuple, RedisList, RedisSet)) and isinstance(saved, list):
        return type(value)(saved)
    return None


def put_entries_back(entries: dict[Any, Any], saved: object, named: Iterable[object]) -> None:
    """Restore a dict in place, as far as it was saved.

    For a large dict, `saved` is `(partial_copy,)`. That copy has every old entry that the
    command's words name, so a `named` entry that it lacks is new.
    """
    if isinstance(saved, tuple):
        for name in named:
            if name not in saved[0]:
                del entries[name]
        entries.update(saved[0])
    elif isinstance(saved, dict):
        for name in entries.keys() - saved.keys():
            del entries[name]
        # The loop has removed the new fields with their deadlines. Refilling the dict restores its
        # order. We bypass `ExpiringHash.clear`, so that the old fields keep their deadlines.
        dict.clear(entries)
        entries.update(saved)
