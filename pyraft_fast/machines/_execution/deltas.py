"""Shortens a write's changes for the log, and expands them again when they are stored.

The log carries a `StoreChange` as a *delta*, in which a long value is a patch, and many deletions
may be one "clear". That is safe because a result is stored only in the state from which it was
computed. The leader sees that state through an `Overlay`.
"""

from typing import Final

from pyraft_fast._base.thresholds import subscribe, thresholds
from pyraft_fast._native._ahead import warm_names
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.results import StoreChange, Stored, clearing_change, store_change
from pyraft_fast.machines._execution.patches import apply_patch, make_patch
from pyraft_fast.machines._state.encoded_store import EncodedStore
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.transaction import MachineTransaction


class Sizes:
    """Our thresholds, in fields that compiled code reads quickly."""

    def __init__(self) -> None:
        subscribe(self._copy)

    def _copy(self) -> None:
        self.cleared_items_min = thresholds.cleared_items_min
        self.patched_item_bytes_min = thresholds.patched_item_bytes_min


sizes: Final = Sizes()


def short_deltas(transaction: MachineTransaction, changes: list[StoreChange]) -> list[StoreChange]:
    """A call's changes as they go into the log. That is the same list if none gets shorter."""
    deltas = changes
    for at in range(len(changes)):
        change = changes[at]
        delta = _short_delta(transaction.overlay_of(change.store_name), change)
        if delta is not change:
            deltas = deltas.copy() if deltas is changes else deltas
            deltas[at] = delta
    return deltas


def _short_delta(overlay: Overlay, change: StoreChange) -> StoreChange:
    """The delta of one store. `overlay` shows the store before the change."""
    # After `self.orders.clear()`, the log should not have to name each of a million items.
    if len(change.removed) >= sizes.cleared_items_min and _removes_all(overlay, change):
        kept = {name: stored for name, stored in change.items.items() if stored is not None}
        return clearing_change(change, kept)

    items = _with_patches(overlay, change.items)
    # `is_timed` covers the deadlines of uncommitted calls, and `stored_deadlines` has the others.
    may_have_deadlines = bool(overlay.is_timed or overlay.stored_deadlines)
    if items is change.items and not (change.removed or may_have_deadlines):
        return change
    moved = _moved_names(overlay, change, may_have_deadlines)
    return store_change(change.store_name, items, change.deadlines, moved)


def whole_delta(change: StoreChange) -> StoreChange:
    """The delta of a change that is logged in full."""
    return store_change(change.store_name, change.items, change.deadlines, list(change.removed))


def _removes_all(overlay: Overlay, change: StoreChange) -> bool:
    """Whether a change removes every item that the store had."""
    if overlay.count() > len(change.removed):
        return False
    overlay.note_full_scan()  # the result now holds only until any item expires
    return all(map(change.removed.__contains__, overlay.names(False)))  # False: oldest first


def _with_patches(overlay: Overlay, items: dict[str, Stored]) -> dict[str, Stored]:
    """The items, with a *patch*, the difference from the old value, in place of each long one."""
    patched = items
    for name, stored in items.items():
        is_patchable = type(stored) is bytes or type(stored) is str
        if is_patchable and len(stored) >= sizes.patched_item_bytes_min:
            old = overlay.find(name)
            if type(old) is type(stored):
                if patched is items:
                    patched = dict(items)
                patched[name] = make_patch(old, stored)
    return patched


def _moved_names(overlay: Overlay, change: StoreChange, may_have_deadlines: bool) -> list[str]:
    """The items that were gone and are set again, which puts them at the end of their table.

    A table keeps the order of insertion, as a dict does. The log lists these names as removed, so
    that every node deletes them before it sets them. Items that stay deleted need no listing, since
    their value is None.
    """
    moved = []
    if change.removed:
        for name in change.removed:
            if change.items.get(name) is not None:
                moved.append(name)

    if may_have_deadlines:
        # An expired item may still be in the store. Setting it creates a new item, which must not
        # inherit the old one's position.
        for name in change.items:
            if overlay.deadline_of(name) is not None and not overlay.has(name):
                moved.append(name)
    return moved


def store_delta(view: EncodedStore, change: StoreChange) -> None:
    """Store a change from the log, and tell the indexes, the change feed and blocked callers.

    We load it into the view's pending changes, as if a call had just made it there.
    """
    databases = view.transaction.databases
    try:
        if change.is_cleared:  # the call has removed all earlier items
            view.clear_for_logged(change.items)
        elif change.removed:
            view.removed.update(change.removed)
        if len(change.items) > 2:
            warm_names(view.data, change.items)  # only prefetches memory, for speed
        for name, stored in change.items.items():
            # A stored value is a scalar or msgpack bytes, so a list can only be a patch.
            is_patch = type(stored) is list
            if is_patch:
                stored = apply_patch(get_untracked(view.data, name), stored)
            view.changes[name] = stored
        if change.deadlines:
            view.deadlines.update(change.deadlines)

        # Each store has its own copy of the log's time, which `enter` updates. The time
        # matters only for deadlines.
        if change.deadlines or view.stored_deadlines:
            databases.enter(change.store_name)

        # Nodes compare digests of some entries' changes, to detect that they have diverged.
        # `databases.change` adds this change to the digest.
        if databases.is_digesting:
            store_logged = getattr(view, "store_logged")  # noqa: B009 - a cpdef method
            databases.change(change.store_name, "machines", store_logged)
        else:
            view.store_logged(view.store)
    finally:
        view.forget()
