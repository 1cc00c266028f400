"""Cuts the result of a large `migrate` into pages for the log.

A node serves nobody while it applies the switch, so that entry cannot have a million changes.
Instead, each store that changes gets its whole next contents in its spare store, and the switch
exchanges the two.
"""

from collections.abc import Iterator
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._store.results import StoreChange, store_change
from pyraft_fast._store.store import Store
from pyraft_fast.machines._versions.catalog.catalog import stores_of
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.serving.conversion import TableConverter
from pyraft_fast.machines._versions.serving.stores import size_of

type Item = tuple[str, Any, int | None]  # name, stored value, deadline


def export(migration: Migration, page_bytes: int) -> Iterator[tuple[str, list[Any]]]:
    """Run a migration, and yield the arguments of its `load` steps. Raises CommandError.

    Each is a store's name and a flat list of (name, value, deadline) to add to its spare store.
    """
    transition = migration.transition
    databases = transition.lineage.transaction.databases
    changes = {change.store_name: change for change in migration.compute_large()}
    converters = {
        transition.store_name(name): converter for name, converter in migration.conversions.items()
    }

    # A converter may move a table, as from `users` to `members`. That is listed as a swap with
    # the empty store of `members`. `sources` says where each store gets its next items:
    # "shop.members" from "shop.users", and "shop.users" from "shop.members", which empties it.
    sources: dict[str, str] = {}
    for first, other in transition.swaps:
        sources[first], sources[other] = sources.get(other, other), sources.get(first, first)

    # This includes the new class's tables, whose views have already created their empty stores.
    for store in stores_of(databases, transition.lineage.name):
        store_name = str(store.number)
        if store_name in transition.dropped_stores:
            # The switch exchanges it for an empty spare store, which deletes the table.
            yield store_name, []
        elif store_name in changes or store_name in converters or store_name in sources:
            old = databases.enter(sources.get(store_name, store_name))
            change = changes.get(store_name) or store_change(store_name, {}, {}, ())
            for page in in_pages(_items_after(old, converters.get(store_name), change), page_bytes):
                yield store_name, page


def _items_after(
    old: Store, converter: TableConverter | None, change: StoreChange
) -> Iterator[Item]:
    """Yield a store's items as they are after the conversion and the changes of `migrate`.

    They have the order that a small migration would give them. As in a dict, an item keeps its
    place unless it was removed, and new items come last.
    """
    # `changed` has the final value of each item that `migrate` has written, or None if it is gone.
    # `removed` names all items that were deleted at some point, even if they were set again.
    changed, removed, deadlines = change.items, change.removed, change.deadlines
    for name, stored in old.data.pairs():
        if name not in changed:
            value = stored if converter is None else converter.current(name, stored)
            # `migrate` may have changed only the deadline.
            yield name, value, deadlines.get(name, old.deadlines.get(name))
        elif name not in removed and changed[name] is not None:
            # If a changed item keeps its old deadline, `deadlines` lists that too.
            yield name, changed[name], deadlines.get(name)

    for name, stored in changed.items():
        if stored is not None and (name in removed or name not in old.data):
            yield name, stored, deadlines.get(name)


def in_pages(items: Iterator[Item], page_bytes: int) -> Iterator[list[Any]]:
    """Flat lists of items. There is at least one, since an empty store replaces the old one too."""
    page: list[Any] = []
    size = 0
    for item in items:
        page += item
        size += len(item[0]) + size_of(item[1])
        # Each item takes three elements of the flat list.
        if len(page) == 3 * thresholds.migrated_items_max or size > page_bytes:
            yield page
            page, size = [], 0
    yield page
