"""Exchanges the contents of stores, and estimates the size of their values.

A node serves nobody while it applies a switch. So a table that is renamed, dropped or replaced is
not copied: its store swaps contents with another.
"""

from typing import Any

from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._store.databases import Databases
from pyraft_fast._store.store import Store


def swap(databases: Databases[Store], store_name: str, other: str) -> None:
    """Exchange the contents of two stores in constant time.

    Deadlines move with their items. Indexes are not told, so the caller must stop them before
    anything queries or updates them.
    """
    if databases.enter(store_name).data or databases.enter(other).data:
        # The calls nest, so that the changes to both stores enter the digests.
        databases.change(
            store_name, MIGRATE, lambda store: databases.change(other, MIGRATE, store.exchange)
        )


def size_of(stored: Any) -> int:
    """About how many bytes a stored value takes."""
    return len(stored) if isinstance(stored, str | bytes) else 8
