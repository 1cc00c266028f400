"""Calls from one machine to another, which are checked, and undone by themselves if they raise.

    try:
        self.other(Stock).take(item, 3)
    except OutOfStock:
        self.backorders[id] = item

Both machines share one transaction. The outer write succeeds here, so any changes that `take` made
before it raised would be stored too. A *savepoint* prevents that, as in SQL. It remembers each item
as it was when the inner call first touched it. The outer call may hold the same objects, so these
are restored in place.

`self.other` returns an `OtherMachine`, whose commands go through `_call`. That sets a `Savepoint`,
runs the method, and calls `roll_back` if it raises or is a read. Nothing is stored before the outer
command ends, so only the views' pending changes and decoded objects need restoring.
"""

from __future__ import annotations

import contextlib
from collections import Counter, deque
from collections.abc import Callable, Iterator, KeysView, ValuesView
from copy import deepcopy
from enum import Enum
from functools import lru_cache, partial
from types import MemberDescriptorType, ModuleType
from typing import Any, Final, NoReturn

from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Method, Parameter, shape_of
from pyraft_fast.machines._state.transaction import GONE, MachineTransaction, StoreView
from pyraft_fast.machines._values.places import field_paths

ATOMS: Final = frozenset({str, int, float, bool, bytes, type(None)})
LAZY: Final = (Iterator, KeysView, ValuesView)  # answers that would read the state later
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
        # the saved items, by their view's id and their name
        self._noted: set[tuple[int, str]] = set()
        # the saved objects by id; holding them keeps the ids unique
        self._objects: dict[int, Any] = {}
        # the dicts that `note_order` has saved, by id, each with its keys in their old order
        self._orders: dict[int, tuple[dict[str, Any], list[str]]] = {}

        # The functions that undo the call, to be run in reverse. `assignments` tracks assignments
        # to whole dicts, such as `self.orders = {}`, and is None until the first one. Its
        # `checkpoint` returns a function that brings back those that have been made so far.
        self._steps: list[Callable[[], Any]] = [
            partial(setattr, transaction, "assignments", transaction.assignments)
        ]
        if transaction.assignments is not None:
            self._steps.append(transaction.assignments.checkpoint(self.keep))

    def note(self, view: StoreView, name: str) -> None:
        """Save all that a view knows of an item, before the call first fetches or changes it."""
        if (id(view), name) not in self._noted:
            self._noted.add((id(view), name))

            # `restore` runs last, and tells the indexes. If the view's count of `edits` has moved
            # since now, it also drops the cached order of keys.
            self._steps.append(partial(view.restore, name, view.edits))
            # The item's decoded value, pending change and expiry. GONE stands for an absent entry.
            for items in (view.held, view.changes, view.deadlines):
                self._steps.append(partial(_put_back, items, name, items.get(name, GONE)))
            # Whether the command has assigned the item, removed it, or read it while the table had
            # deadlines. Assigning a number to an item in `updated` keeps its deadline.
            for names in (view.set_names, view.removed, view.updated):
                self._steps.append(partial(names.add if name in names else names.discard, name))
            self.keep(view.held.get(name))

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

    def keep(self, value: Any) -> None:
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
                self._steps.append(partial(_refill, one, one.copy()))
            if isinstance(one, (dict, list, set, deque, tuple, frozenset)):
                todo += one.values() if isinstance(one, dict) else one
            elif not callable(one):
                todo.append(getattr(one, "__dict__", None))
                for slot in _slots_of(type(one)):  # type: ignore[arg-type]  # a class is hashable
                    with contextlib.suppress(AttributeError):
                        todo.append(slot.__get__(one))
                        self._steps.append(partial(_set_slot, slot, one, todo[-1]))

    def roll_back(self, transaction: MachineTransaction) -> None:
        """Undo everything since the savepoint."""
        # `self.orders = {}` only rebinds the attribute until the command ends. `undo` takes back
        # all such assignments, and a step then repeats those from before the call.
        if transaction.assignments is not None:
            transaction.assignments.undo()
        for step in reversed(self._steps):
            step()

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


class OtherMachine:
    """The proxy that `self.other(...)` returns.

    Its commands run under a savepoint. All other attributes are the machine's own, and `__class__`
    makes `isinstance` take it for the machine.
    """

    def __init__(self, machine: Machine) -> None:
        vars(self)["_machine"] = machine
        for name, method in shape_of(type(machine)).methods.items():
            vars(self)[name] = partial(_call, machine, method)

    @property  # type: ignore[misc]
    def __class__(self) -> type[Machine]:  # type: ignore[override]
        return type(self._machine)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machine, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._machine, name, value)


class EarlierMachine:
    """The proxy for `self.other(kind)` while an earlier version of that machine is in charge.

    The caller may mean cents where the running version, `other`, still means euros. So the proxy
    has only the commands that `since` declares unchanged, and whose arguments have no new fields.
    Getting or setting any other attribute raises `refusal`.
    """

    def __init__(self, other: Any, kind: type[Machine], refusal: Exception) -> None:
        own = vars(self)
        own["_transaction"], own["_refusal"] = other._work, refusal
        earlier = shape_of(other.__class__).methods
        for name, method in shape_of(kind).methods.items():
            # `other` is an `OtherMachine`, so its `vars` hold the running version's commands.
            is_served = method.serves(other.machine_version or 1) and name in vars(other)
            # The earlier version would lose an argument's field that it does not know. `<=` on
            # counters is true if the right one has every entry at least as often as the left.
            if is_served and _fields_of(method) <= _fields_of(earlier.get(name, method)):
                own[name] = vars(other)[name]

    def __getattr__(self, name: str, value: Any = None) -> NoReturn:
        # `deferred` makes a TryAgain fail the command even if the program catches it.
        raise self._transaction.deferred(self._refusal)

    # The unused parameter `value` lets the same function refuse assignments.
    __setattr__ = __getattr__


def _fields_of(method: Method) -> Counter[tuple[int, str]]:
    """Count the fields of the records in a method's arguments, by position and path."""
    return Counter(
        (position, path)
        for position, form in enumerate(method.forms)
        for path in field_paths(form.codec).elements()
    )


def _call(machine: Machine, method: Method, /, *args: Any, **kwargs: Any) -> Any:
    """Run another machine's command under a savepoint, and return its answer."""
    bound = method.signature.bind(*args, **kwargs)
    given = bound.arguments
    in_order = (*method.parameters, method.more)  # `more` is the `*args` parameter, or None
    parameters = dict(zip(method.signature.parameters, in_order, strict=False))
    for name, value in given.items():
        parameter = parameters[name]
        if parameter is not None:
            check = partial(_checked, parameter)
            given[name] = tuple(map(check, value)) if parameter is method.more else check(value)

    transaction = machine._work
    savepoint = transaction.savepoint = Savepoint(transaction, not method.is_write)
    try:
        # The arguments may be objects of the caller's state, which the call may change.
        savepoint.keep([*given.values()])
        answer = method.function(machine, *bound.args, **bound.kwargs)
        if savepoint.wait is not None and method.is_write and transaction.enforces_waits():
            raise savepoint.wait

        # A read must store nothing. Undo its changes, and copy its answer, so that the caller
        # cannot change the state through that either.
        if not method.is_write:
            answer = deepcopy([*answer] if isinstance(answer, LAZY) else answer)
            savepoint.roll_back(transaction)
        return answer
    except BaseException:
        savepoint.roll_back(transaction)
        raise
    finally:
        transaction.savepoint = savepoint.outer


def _checked(parameter: Parameter, value: Any) -> Any:
    """Validate and convert an argument, as for a call from outside. Raises if it does not fit.

    If that changes nothing, the caller's own object is returned, as in an ordinary Python call.
    """
    # A parameter has an intake if it needs validation. True stands for a Python caller.
    read = parameter.read if parameter.intake is None else parameter.intake.accept
    checked = read(parameter.form.plain(value), True)
    # `Any` declares no class to rebuild, so there `checked` is only the value's plain data.
    is_same = parameter.form.kind is Any or (type(checked) is type(value) and checked == value)
    return value if is_same else checked
