"""Undoes a failed call from one machine to another, and keeps the caller's own changes.

    try:
        self.other(Stock).take(item, 3)
    except OutOfStock:
        self.backorders[id] = item

Both machines share one transaction. The outer write succeeds here, so any changes that `take` made
before it raised would be stored too. A *savepoint* prevents that, as in SQL. It remembers each item
as it was when the inner call first touched it. The outer call may hold the same objects, so these
are restored in place.

Nothing is stored before the outer command ends. So we need only restore each store's `WriteSet`,
which has the command's pending changes and decoded objects.
"""

import contextlib
from collections import deque
from collections.abc import Callable
from enum import Enum
from functools import lru_cache, partial
from types import MemberDescriptorType, ModuleType
from typing import Any, Final

from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._state.store_view import GONE, StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._state.write_set import WriteSet

ATOMS: Final = frozenset({str, int, float, bool, bytes, type(None)})
SHARED: Final = (type, Enum, ModuleType, StoreView, Machine)  # not part of any value


class Savepoint:
    """An undo log, which leads back to the moment at which an inner call began.

    While it is `transaction.savepoint`, the views call `note` and `note_order`. Calls may nest, so
    each note is passed on to the `outer` savepoint, whose call may fail after this one has
    succeeded.
    """

    def __init__(self, transaction: MachineTransaction, is_read: bool) -> None:
        self.outer = transaction.savepoint
        # Whether this call is a read, or runs inside one. A write that decodes an item may make up
        # a generated default for it, because it also stores that. A read is always undone, so the
        # views check this flag, and refuse to give it such an item.
        self.is_read: bool = is_read or (self.outer is not None and self.outer.is_read)
        self.wait: BaseException | None = None  # the exception, if the method has called `wait`
        # The saved items, by their view's id and their name.
        self._noted: set[tuple[int, str]] = set()
        # The saved objects by id. Holding them keeps the ids unique.
        self._objects: dict[int, Any] = {}
        # The dicts that `note_order` has saved, by id, each with its keys in their old order.
        self._orders: dict[int, tuple[dict[str, Any], list[str]]] = {}

        # The functions that undo the call, to be run in reverse.
        self._undo_actions: list[Callable[[], Any]] = [
            partial(setattr, transaction, "assignments", transaction.assignments)
        ]
        if transaction.assignments is not None:
            self._undo_actions.append(transaction.assignments.checkpoint(self.save_contents))

    def note(self, view: WriteSet, name: str) -> None:
        """Save all that a view knows of an item, before the call first fetches or changes it."""
        if (id(view), name) not in self._noted:
            self._noted.add((id(view), name))

            self._undo_actions.append(partial(view.note_rollback, name, view.edits))
            # The item's decoded value, pending change and expiry. GONE stands for an absent entry.
            for items in (view.held, view.changes, view.deadlines):
                self._undo_actions.append(partial(_put_back, items, name, items.get(name, GONE)))
            # Whether the command has assigned the item, removed it, left its deadline open, or
            # read it while the table had deadlines.
            for names in (
                view.assigned_names,
                view.removed,
                view.unstated_expiries,
                view.read_names,
            ):
                self._undo_actions.append(
                    partial(names.add if name in names else names.discard, name)
                )
            self.save_contents(view.held.get(name))

            if self.outer is not None:
                self.outer.note(view, name)

    def note_order(self, items: dict[str, Any]) -> None:
        """Save the order of a view's pending changes, before one of them loses its position.

        New items are stored in that order, which becomes their order in the table. If the inner
        call removes one and then fails, the item must get its old position back.
        """
        if id(items) not in self._orders:
            self._orders[id(items)] = items, [*items]
        if self.outer is not None:
            self.outer.note_order(items)

    def save_contents(self, value: Any) -> None:
        """Remember the contents of an object, and of all objects in it.

        We do not look inside callable objects or those in SHARED, so changes there are not undone.
        """
        todo = [value]
        while todo:
            one = todo.pop()
            if type(one) in ATOMS or id(one) in self._objects or isinstance(one, SHARED):
                continue
            self._objects[id(one)] = one

            if isinstance(one, (dict, list, set, deque, bytearray)):
                self._undo_actions.append(partial(_refill, one, one.copy()))
            if isinstance(one, (dict, list, set, deque, tuple, frozenset)):
                todo += one.values() if isinstance(one, dict) else one
            elif not callable(one):
                todo.append(getattr(one, "__dict__", None))
                for slot in _slots_of(type(one)):  # type: ignore[arg-type]  # a class is hashable
                    with contextlib.suppress(AttributeError):
                        todo.append(slot.__get__(one))
                        self._undo_actions.append(partial(_set_slot, slot, one, todo[-1]))

    def roll_back(self, transaction: MachineTransaction) -> None:
        """Undo everything since the savepoint."""
        # `self.orders = {}` only rebinds the attribute until the command ends.
        if transaction.assignments is not None:
            transaction.assignments.undo()
        for undo in reversed(self._undo_actions):
            undo()

        # Items that were put back are at the end of their dict. Reinsert all in their old order.
        for items, names in self._orders.values():
            items.update({name: items.pop(name) for name in names if name in items})


def _put_back(items: dict[str, Any], name: str, value: Any) -> None:
    if value is GONE:
        items.pop(name, None)
    else:
        items[name] = value


def _refill(container: Any, contents: Any) -> None:
    container.clear()
    if isinstance(container, (dict, set)):
        container.update(contents)
    else:
        container.extend(contents)


def _set_slot(slot: MemberDescriptorType, owner: Any, value: Any) -> None:
    with contextlib.suppress(AttributeError):  # read-only, so it has not changed
        slot.__set__(owner, value)


@lru_cache(maxsize=1024)
def _slots_of(kind: type) -> list[MemberDescriptorType]:
    members = (member for base in kind.__mro__ for member in vars(base).values())
    return [member for member in members if isinstance(member, MemberDescriptorType)]
