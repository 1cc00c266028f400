"""Puts a container's old contents back after a handler has left an unstorable value in it.

    ticket = node.data["ticket"]
    ticket["tags"] = {"urgent"}      # a set; we find it only when the handler returns

The node saves a small container whole when a handler fetches it, and of a larger one only the
entries that are likely to change (`StoredContainers.kept`). Putting that back can itself lose data:

    job = node.data["todo"].pop()
    job["tags"] = {"urgent"}
    node.data["done"].append(job)    # with the old "done" back, the job would be in neither list

So we undo a change only if the result has the digest that the container had before, and if the
handler has taken nothing from other keys. Otherwise the data stay as Python has left them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pyraft_fast._commands.state.store import Key, Store
from pyraft_fast._commands.types import ExpiringHash, RedisList, RedisSet, SortedSet
from pyraft_fast._native._keyspace import StoredContainers, storable_with_enums


def undo(store: Store, keys: list[Key], saved: dict[Key, Any]) -> bool:
    """Restore all of these keys from their `saved` contents, or none. Returns whether it has."""
    stored = store.tracker.stored
    if stored.has_taken_from_others(store.data, keys):
        return False

    old_values = {}
    for key in keys:
        if stored.has_created(key):
            continue
        if saved.get(key) is None:
            return False
        old = _rebuild(store.data.live(key), saved[key], stored)
        if not (storable_with_enums(old) and stored.is_as_fetched(key, old)):
            return False
        old_values[key] = old

    for key in keys:
        if key in old_values:
            store.data.keep(key, old_values[key])
        else:
            store.delete(key)
        stored.forget_change(key)
    return True


def _rebuild(value: Any, saved: Any, stored: StoredContainers) -> object:
    """A new container like `value` with the saved contents, or None. It leaves `value` alone."""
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

    For a large dict, `saved` is a tuple with a partial copy. That has every entry that the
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
        dict.clear(entries)  # an `ExpiringHash` keeps the deadlines of its old fields
        entries.update(saved)
