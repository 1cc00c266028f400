"""Finds the part of a value that a snapshot could not hold, and words the error for it.

The native check (`_keyspace_storable.pxi`) only says yes or no. Once it has refused a value, this
module walks it again, to tell the handler's author about the *fault*:

    key 'ticket': a value of type set cannot be stored, at ['tags']; store None, bool, ...
"""

from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Any, Final

from pyraft_fast._base.limits import STORED_INT_DIGITS_MAX
from pyraft_fast._native._entry import packb
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import storable_with_enums
from pyraft_fast._store import rules
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    TreeNode,
)
from pyraft_fast.errors import CommandError

STORABLE: Final = (
    "None, bool, int, float, Decimal, str, bytes, date, datetime, UUID, "
    "and lists, tuples and dicts of these"
)
# The same list below `rules.TAGGED_SCALARS`, the level that added decimals, dates and long ints.
FORMERLY_STORABLE: Final = (
    "None, bool, int of 64 bits, float, str, bytes, and lists and dicts of these"
)
NESTED_MAX: Final = 100  # levels of containers, as in `_keyspace` and `codes`
SHOWN_MAX: Final = 128  # characters of a key or path in an error message
SEQUENCES: Final = (list, tuple, RedisList)
CONTAINERS: Final = frozenset({*SEQUENCES, dict, ExpiringHash, TreeNode})
PRUNABLE: Final = CONTAINERS | {LongList, RedisSet}  # the types from which `pruning` removes parts
type StorableTest = Callable[[object], bool]  # the level decides whether enums pass


def snapshot_fault(value: object) -> str:
    """Say which part of a container makes snapshots fail, or return "" if none does."""
    if type(value) in PRUNABLE and not storable_with_enums(value):
        # Snapshots can write some values that the check refuses, and older releases may have stored
        # those. So we try to encode it.
        try:
            packb(freeze(value)[1])
        except CommandError:
            return fault_in(value, storable_with_enums)
    return ""


def kind_of(value: Any) -> str:
    """Describe an unstorable value."""
    kind = type(value)
    if kind is int:
        if abs(value) >= 10**STORED_INT_DIGITS_MAX:
            return f"an int of more than {STORED_INT_DIGITS_MAX:,} digits"
        return "an int of more than 64 bits"
    # `entry_allows` tests the level of the entry being applied. Where that allows datetimes, only
    # the time zone can be at fault.
    if kind is datetime and entry_allows(rules.STORED_LIKE_WORDS):
        return "a datetime whose tzinfo has no offset"
    if kind is datetime and entry_allows(rules.TAGGED_SCALARS):
        return "a datetime whose tzinfo is neither a datetime.timezone nor a named ZoneInfo"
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
    """Say which part of an unstorable value is at fault. `place` is the path to `value`."""
    what = kind_of(value)
    if depth < NESTED_MAX:
        for slot, part in parts(value):
            # A dict's key or a set's member has stricter rules than a value, so test it as a key.
            if not (isinstance(value, SEQUENCES) or is_storable({slot: None})):
                what = f"{kind_of_key(slot)} as a key"
                break
            if not is_storable(part):
                return fault_in(part, is_storable, f"{place}[{slot!r}]", depth + 1)
    return f"{what} cannot be stored" + (f", at {place:.{SHOWN_MAX}}" if place else "")


def fault_of(key: object, value: object, is_storable: StorableTest) -> str:
    """The error message for a value that a handler tried to store."""
    # RAFT.ONCE stores this text for retries. It is then data, and must not change within a level.
    types = STORABLE if entry_allows(rules.TAGGED_SCALARS) else FORMERLY_STORABLE
    return f"key {key!r:.{SHOWN_MAX}}: {fault_in(value, is_storable)}; store {types}"
