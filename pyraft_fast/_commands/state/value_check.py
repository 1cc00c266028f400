"""Reports and repairs values that a program's handlers must not leave in the data.

Assigning a value that a snapshot could not restore fails immediately. If a handler puts such a
value into a list or dict that is already stored, we find out when the handler returns. The
container is then rolled back as far as its old contents are known, and invalid values are always
removed.

A stored container must also have a single owner. One that is referenced elsewhere, such as a
default argument, is copied.

`_keyspace.WriteHandler` detects these cases, and this module handles them.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.codes import freeze
from pyraft_fast._commands.state.copies import copied, copy_other
from pyraft_fast._commands.state.handler_warnings import (
    DROPPED_EXPIRY,
    KEPT_CHANGES,
    STRIPPED_VALUE,
)
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.types import ExpiringHash, RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast._commands.words import raw, text
from pyraft_fast._native import _keyspace
from pyraft_fast._native._entry import packb
from pyraft_fast._native._keyspace import StoredContainers, storable, storable_key
from pyraft_fast.errors import SURELY_NOT, CommandError, RaftException

STORABLE: Final = "None, bool, int of 64 bits, float, str, bytes, and lists and dicts of these"
NESTED_MAX: Final = 100  # levels of containers, as in `_keyspace` and `codes`
SHOWN_MAX: Final = 128  # characters of a key or path in an error message
HAS_KEPT_CHANGES: Final = "_has_kept_changes"  # marks an exception until it becomes a reply
SEQUENCES: Final = (list, tuple, RedisList)
CONTAINERS: Final = frozenset({*SEQUENCES, dict, ExpiringHash, TreeNode})


def writing(
    function: Callable[..., object], store: Store, name: str | None = None
) -> Callable[..., object]:
    """Wrap a program's write handler with these checks."""
    if not store.behaviour.guards_handlers:
        return function
    return _keyspace.WriteHandler(function, store, ValueChecker(store, name)).call


class ValueChecker:
    """Slow paths that `_keyspace.WriteHandler` calls for large containers and invalid values."""

    copy = staticmethod(copy_other)

    def __init__(self, store: Store, handler: str | None) -> None:
        self._store = store
        self.handler = handler  # its name

    def checks_growth(self) -> bool:
        """Whether a container that has grown a lot is checked like a new one."""
        return self._store.level >= rules.GROWN_CONTAINERS

    def check_error(self, error: BaseException) -> None:
        """A handler has changed data, so its error must not make a client send the call again."""
        if not isinstance(error, RaftException) or self._store.level < rules.HALF_DONE_WRITES:
            return
        if isinstance(error, SURELY_NOT) or error.code in [kind.code for kind in SURELY_NOT]:
            raise CommandError(f"the handler has changed data, and then failed: {error.wire()}")

    def note_kept_changes(self, error: BaseException) -> None:
        """A handler has raised after changing data. Say so in its error, or else in the log."""
        if isinstance(error, RaftException):  # its text is the author's, and clients may compare it
            self._store.databases.warnings.warn(self.handler, KEPT_CHANGES, type(error).__name__)
        else:
            vars(error)[HAS_KEPT_CHANGES] = True

    def warn_of_dropped_expiry(self) -> None:
        """A handler's assignment has left a key without its deadline."""
        self._store.databases.warnings.warn(self.handler, DROPPED_EXPIRY)

    def settle(self, key: object, value: object) -> object:
        """Return a storable equivalent of `value`, or raise TypeError if there is none.

        Concatenation can leave a character split into escaped bytes, which are joined here.
        """
        if not storable_key(key, False):
            raise TypeError(f"{kind_of_key(key)} cannot be a key of the data; use a str")
        if type(value) is str:
            try:
                return text(raw(value))
            except UnicodeEncodeError:
                pass
        raise TypeError(fault_of(key, value))

    def mend(
        self,
        data: dict[Any, Any],
        keys: Iterable[Any],
        before: dict[Any, Any],
        stored: StoredContainers,
    ) -> None:
        """Remove unstorable values from the containers at `keys`, and raise TypeError.

        Values that older releases accepted are left alone, since this command is not to blame.
        """
        reason = ""
        for key in keys:
            held = before.get(key)
            if held is None or all(map(storable, held if isinstance(held, tuple) else [held])):
                reason = reason or fault_of(key, data[key])
                put_back(data[key], held, stored)
                if not storable(data[key]):
                    self._store.databases.warnings.warn(self.handler, STRIPPED_VALUE, reason)
                strip(data[key], 0, () if self._store.level >= rules.CUT_CYCLES else None)
        if reason:
            raise TypeError(reason)

    def separate(
        self, data: dict[Any, Any], keys: Iterable[Any], placed: dict[Any, bool],
        stored: StoredContainers,
        result: int, error: BaseException | None,
    ) -> None:  # fmt: skip
        """Copy the values at `keys` that are referenced elsewhere. `placed` were just assigned.

        References from the command's words and from its result, given by id, are temporary and do
        not count. An error's traceback keeps the handler's variables alive, so it is cleared first.
        """
        while error is not None:
            traceback.clear_frames(error.__traceback__)
            error = error.__context__
        known = [result, *map(id, stored.words)]
        for key in keys:
            if isinstance(data[key], tuple) or (key in placed and has_others(data, key, known)):
                data[key] = copied(data[key])
            else:
                separate(data[key], places if placed.get(key) else stored.chosen, known)


def remove_unstorable(store: Store) -> list[str]:
    """Remove the values that have slipped through and make snapshots fail, and describe them."""
    faults = []
    pairs = (pair for database in store.databases.selectable() for pair in database.data.pairs())
    for key, value in pairs:
        if type(value) in CONTAINERS and not storable(value):
            try:
                packb(freeze(value)[1])  # older releases accepted more
            except CommandError:
                faults.append(f"key {key!r:.{SHOWN_MAX}}: {fault_in(value)}")
                strip(value, 0, ())
    return faults


def put_back(value: object, held: Any, stored: StoredContainers) -> None:
    """Restore a container's old contents, as far as they were saved.

    For a large dict, `held` is a tuple with a partial copy, which covers every key that the
    command's words named.
    """
    if isinstance(value, dict) and isinstance(held, tuple):
        for name in stored.named(value):
            if name not in held[0]:
                del value[name]
        value.update(held[0])
    elif isinstance(value, dict) and isinstance(held, dict):
        for name in value.keys() - held.keys():
            del value[name]
        dict.clear(value)  # an `ExpiringHash` keeps the deadlines of its old fields
        value.update(held)
    elif isinstance(value, (list, RedisList)) and held is not None:
        value[:] = held
    elif isinstance(value, tuple) and held is not None:
        for part, old in zip(value, held, strict=True):
            put_back(part, old, stored)


# One owner per container


def holders(container: Any, place: Any) -> int:
    """The reference count of `container[place]`, including the reference that this call adds."""
    return sys.getrefcount(container[place])


ALONE: Final = holders([[]], 0)


def has_others(container: Any, place: Any, known: Sequence[int]) -> bool:
    """Whether `container[place]` is referenced elsewhere. `known` has an id per reference to
    ignore.
    """
    return holders(container, place) - known.count(id(container[place])) > ALONE


def separate(value: Any, chosen: Callable[[Any], Iterable[Any]], known: Sequence[int]) -> None:
    """Replace shared containers inside `value` with copies, at the positions `chosen` selects."""
    if not isinstance(value, (dict, list, RedisList)):
        return
    for place in chosen(value):
        if isinstance(value[place], (tuple, ExpiringHash)) or has_others(value, place, known):
            value[place] = copied(value[place])
        else:
            separate(value[place], chosen, known)


def places(value: Any) -> Iterable[Any]:
    """All keys of a dict, or all indexes of a list."""
    return list(value) if isinstance(value, dict) else range(len(value))


# Error messages


def kind_of(value: object) -> str:
    """Describe an unstorable value."""
    kind = type(value)
    if kind is int:
        return "an int of more than 64 bits"
    if kind is str:
        return "a str with a lone surrogate"
    if kind in CONTAINERS:
        return f"a {kind.__name__} that holds itself, or more than {NESTED_MAX} inside each other,"
    return f"a value of type {kind.__name__}"


def kind_of_key(key: object) -> str:
    """Describe an unstorable key."""
    if type(key) is float:
        return "a float that is not a number"
    return kind_of(key) if type(key) in (int, str) else f"a {type(key).__name__}"


def parts(value: object) -> Iterable[tuple[Any, object]]:
    """A container's (position, value) pairs. The members of a set count as positions."""
    if isinstance(value, dict):
        return value.items()
    if isinstance(value, SortedSet):
        return value.scores.items()
    if isinstance(value, RedisSet):
        return dict.fromkeys(value.items).items()
    return enumerate(value) if isinstance(value, SEQUENCES) else ()


def fault_in(value: object, place: str = "", depth: int = 0) -> str:
    """Say which part of a value cannot be stored, and where it is."""
    what = kind_of(value)
    for slot, part in parts(value) if depth < NESTED_MAX else ():
        if not (isinstance(value, SEQUENCES) or storable_key(slot)):
            what = f"{kind_of_key(slot)} as a key"
            break
        if not storable(part):
            return fault_in(part, f"{place}[{slot!r}]", depth + 1)
    return f"{what} cannot be stored" + (f", at {place:.{SHOWN_MAX}}" if place else "")


def fault_of(key: object, value: object) -> str:
    """The error message for a value that a handler tried to store."""
    return f"key {key!r:.{SHOWN_MAX}}: {fault_in(value)}; store {STORABLE}"


def strip(value: object, depth: int, outer: tuple[int, ...] | None) -> bool:
    """Remove the unstorable parts of a container, and return whether the rest is storable.

    `outer` has the ids of the containers around it, unless cycles are to be left alone.
    """
    if outer and id(value) in outer:
        return False
    if storable(value) or depth == NESTED_MAX:
        return depth < NESTED_MAX
    outer = None if outer is None else (*outer, id(value))
    if isinstance(value, dict):
        for name in list(value):
            if not (storable_key(name) and strip(value[name], depth + 1, outer)):
                del value[name]
    elif isinstance(value, (list, RedisList)):
        value[:] = [part for part in value if strip(part, depth + 1, outer)]
    elif isinstance(value, tuple):
        for part in value:
            strip(part, depth + 1, outer)
    elif isinstance(value, (RedisSet, SortedSet)):
        for member, part in list(parts(value)):
            if not (storable_key(member) and storable(part)):
                value.discard(member)
    return storable(value)
