"""Describes and removes the parts of a value that cannot be stored."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

from pyraft_fast._commands.state.codes import freeze
from pyraft_fast._commands.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    TreeNode,
)
from pyraft_fast._native._entry import packb
from pyraft_fast._native._keyspace import storable_with_enums
from pyraft_fast.errors import CommandError

STORABLE: Final = "None, bool, int of 64 bits, float, str, bytes, and lists and dicts of these"
NESTED_MAX: Final = 100  # levels of containers, as in `_keyspace` and `codes`
SHOWN_MAX: Final = 128  # characters of a key or path in an error message
SEQUENCES: Final = (list, tuple, RedisList)
CONTAINERS: Final = frozenset({*SEQUENCES, dict, ExpiringHash, TreeNode})
STRIPPABLE: Final = CONTAINERS | {LongList, RedisSet}
StorableTest: TypeAlias = Callable[[object], bool]  # the level decides whether enums pass


def snapshot_fault(value: object) -> str:
    """Say which part of a container makes snapshots fail, or return "" if none does."""
    if type(value) in STRIPPABLE and not storable_with_enums(value):
        try:
            packb(freeze(value)[1])  # older releases accepted more
        except CommandError:
            return fault_in(value, storable_with_enums)
    return ""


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


def fault_in(value: object, is_storable: StorableTest, place: str = "", depth: int = 0) -> str:
    """Say which part of a value cannot be stored, and where it is."""
    what = kind_of(value)
    if depth < NESTED_MAX:
        for slot, part in parts(value):
            if not (isinstance(value, SEQUENCES) or is_storable({slot: None})):
                what = f"{kind_of_key(slot)} as a key"
                break
            if not is_storable(part):
                return fault_in(part, is_storable, f"{place}[{slot!r}]", depth + 1)
    return f"{what} cannot be stored" + (f", at {place:.{SHOWN_MAX}}" if place else "")


def fault_of(key: object, value: object, is_storable: StorableTest) -> str:
    """The error message for a value that a handler tried to store."""
    return f"key {key!r:.{SHOWN_MAX}}: {fault_in(value, is_storable)}; store {STORABLE}"


def strip(
    value: object, is_storable: StorableTest, depth: int, outer: tuple[int, ...] | None
) -> bool:
    """Remove the unstorable parts of a container, and return whether the rest is storable.

    `outer` has the ids of the containers around it, unless cycles are to be left alone.
    """
    if outer and id(value) in outer:
        return False
    if is_storable(value) or depth == NESTED_MAX:
        return depth < NESTED_MAX
    outer = None if outer is None else (*outer, id(value))
    if isinstance(value, dict):
        for name in list(value):
            if not (
                is_storable({name: None}) and strip(value[name], is_storable, depth + 1, outer)
            ):
                del value[name]
    elif isinstance(value, (list, RedisList)):
        value[:] = [part for part in value if strip(part, is_storable, depth + 1, outer)]
    elif isinstance(value, tuple):
        for part in value:
            strip(part, is_storable, depth + 1, outer)
    elif isinstance(value, (RedisSet, SortedSet)):
        for member, part in list(parts(value)):
            if not (is_storable({member: None}) and is_storable(part)):
                value.discard(member)
    return is_storable(value)
