"""Shows where two values differ, although they live in different processes.

Each side *packs* its value as [type code, plain form], the way a snapshot stores it. A value that
cannot be packed travels as text. Printing two large values would hide a small difference, so we
descend to the first element that differs, and the report shows only that:

    key cart['items'][3]: 250 -> 275

Control characters in user data are escaped, so they cannot affect the terminal.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import zip_longest
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._storage.dump import one_line, shown_word
from pyraft_fast._storage.snapshot import read_items
from pyraft_fast._store.codes import ABSENT, ALIAS, DATABASE, freeze, thaw
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet
from pyraft_fast.errors import CommandError, RaftException

PACKED_BYTES_MAX: Final = 4 << 20  # larger values travel as a shortened repr
TEXT_MAX: Final = 80  # longer strings are shown from the first difference
SHUFFLED_MAX: Final = 20  # lists up to this length are shown whole if only the order differs
TEXT: Final = -1  # an extra type code, for display text
type Packed = bytes
type Item = tuple[Any, int, Any, int | None]  # as a snapshot has them
# The fields of machines that hold raw bytes instead of msgpack, as (store, key). A key of "" stands
# for all items of the store.
type PlainBytes = Collection[tuple[str, str]]
type Held = Sequence[Any]  # a key's packed value, and its deadline in ms or None


class ValueChange(NamedTuple):
    """A difference in a reply or in a key."""

    what: str
    before: str
    after: str


class _Description(str):
    """Text that stands in for a value, such as "nothing". It is shown without quotes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


NOTHING: Final = _Description("nothing")
UNCHANGED: Final = packb([TEXT, "not changed"])
THERE: Final = _Description("there")  # shown for a member that a set has


def command_line(words: list[Any]) -> str:
    """A command as a person would type it."""
    return one_line(" ".join(shown_word(word) for word in decode_raw(words)))


# Packing


def pack_value(value: Any) -> Packed:
    """Pack a reply or a stored value."""
    if isinstance(value, RaftException):
        return packb([TEXT, f"error: {value.wire()}"])
    try:
        packed = packb(list(freeze(value)))
    except CommandError:  # some replies cannot be stored
        packed = b""
    return packed if 0 < len(packed) <= PACKED_BYTES_MAX else packb([TEXT, one_line(repr(value))])


def by_database(items: Iterable[Item]) -> Iterator[Item]:
    """A snapshot's items. Keys outside database 0 become (number, key)."""
    number = 0
    for key, code, plain, deadline_ms in items:
        if code == DATABASE:
            number = key
        elif code != ALIAS:  # it has no value to compare
            yield (number, key) if number else key, code, plain, deadline_ms


def name_of(key: Any) -> Any:
    """A key without its database."""
    return key[1] if type(key) is tuple and len(key) == 2 else key


def shown_key(key: Any) -> str:
    """Format a key: `key tea`, `key tea in database 3`, or `orders.orders['a']` for a machine."""
    database, name = key if name_of(key) is not key else (0, key)
    if isinstance(database, str):
        is_item = "." in database  # an item of a dict, as opposed to a plain field
        return one_line(f"{database}[{name!r}]" if is_item else f"{database}.{name}")
    shown = one_line(shown_word(name))
    return f"key {shown} in database {database}" if database else f"key {shown}"


def is_packed(key: Any, plain_bytes: PlainBytes) -> bool:
    """Whether the bytes under this key are a machine's value, encoded as msgpack.

    This is a second layer, inside the packing that every value gets for the pipe.
    """
    if name_of(key) is key or not isinstance(key[0], str):
        return False
    return (key[0], "") not in plain_bytes and key not in plain_bytes


def held_by(store: Store, key: Any) -> Held:
    """The value and deadline of a key, or of (number, key) in another database."""
    # A pair may also be a handler's own key in this store, so we look here first.
    if key not in store.data and name_of(key) is not key:
        return held_by(store.databases.enter(key[0]), name_of(key))
    value = pack_value(store.data[key]) if key in store.data else packb([ABSENT, None])
    return value, store.deadlines.get(key)


def held_in(path: str, keys: Sequence[Any]) -> list[Held]:
    """The values and deadlines of these keys in a snapshot."""
    found: dict[Any, Held] = dict.fromkeys(keys, (packb([ABSENT, None]), None))
    for key, code, plain, deadline_ms in by_database(read_items(path)):
        if key in found:
            found[key] = packb([code, plain]), deadline_ms
    return [found[key] for key in keys]


# Comparing


def answers_apart(before: Packed, after: Packed) -> Iterator[ValueChange]:
    """The difference of two answers, if there is one."""
    if before != after:
        where, *texts = difference(before, after)
        yield ValueChange(f"answer{where}", *texts)


def keys_apart(
    key: Any, before: Held, after: Held, plain_bytes: PlainBytes = ()
) -> Iterator[ValueChange]:
    """Yield the difference in a key's value and that in its deadline, where there is one."""
    name = shown_key(key)
    if before[0] != after[0]:
        where, *texts = difference(before[0], after[0], is_packed(key, plain_bytes))
        yield ValueChange(f"{name}{where}", *texts)
    if before[1] != after[1]:
        yield ValueChange(f"{name}, deadline", _time(before[1]), _time(after[1]))


def _time(deadline_ms: int | None) -> str:
    if deadline_ms is None:
        return "none"
    try:
        # The sign only says which clock a deadline is on: it is negative for the wall clock.
        moment = datetime.fromtimestamp(abs(deadline_ms) / 1000, UTC)
    except OverflowError, ValueError, OSError:
        return f"{deadline_ms} ms"
    return moment.isoformat(" ", "milliseconds").removesuffix("+00:00") + " UTC"


def difference(before: Packed, after: Packed, is_packed: bool = False) -> tuple[str, str, str]:
    """The path to the first difference, such as `['a'][3]`, and both values at that path.

    `is_packed` says that the values are a machine's, whose bytes must be decoded as msgpack first.
    """
    where = ""
    old, new = _unpacked(before, is_packed), _unpacked(after, is_packed)
    while (step := next(_differing_elements(old, new), None)) is not None:
        if _is_shuffled(old, new):
            break
        name, old, new = step
        where += f"[{name!r}]"

    # Long strings are cut off when shown, so skip the beginning that they share.
    if type(old) is type(new) is str and max(len(old), len(new)) > TEXT_MAX:
        pairs = enumerate(zip(old, new, strict=False))
        at = next((at for at, (first, other) in pairs if first != other), min(len(old), len(new)))
        where += f"[{at}:]"
        old, new = old[at:], new[at:]
    return one_line(where), one_line(repr(old)), one_line(repr(new))


def _unpacked(packed: Packed, is_packed: bool) -> Any:
    code, plain = unpackb(packed)
    if code == ABSENT:
        return NOTHING
    if is_packed and type(plain) is bytes:
        with contextlib.suppress(msgspec.DecodeError):  # another version stored raw bytes
            return msgspec.msgpack.decode(plain)
    return _Description(plain) if code == TEXT else thaw(code, plain)


def _is_shuffled(old: Any, new: Any) -> bool:
    """Whether two short lists differ only in their order."""
    is_list = isinstance(old, list | tuple | RedisList) and len(old) == len(new) <= SHUFFLED_MAX
    return is_list and sorted(map(repr, old)) == sorted(map(repr, new))


def _differing_elements(old: Any, new: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yield (key or position, old, new) for each element in which two containers differ.

    Yields nothing for scalars, or for values of different types.
    """
    if type(old) is not type(new):
        return
    if isinstance(old, RedisSet):
        old, new = dict.fromkeys(old, THERE), dict.fromkeys(new, THERE)
    elif isinstance(old, SortedSet):
        old, new = old.scores, new.scores
    if isinstance(old, dict):
        pairs = ((name, old.get(name, NOTHING), new.get(name, NOTHING)) for name in {**old, **new})
    elif isinstance(old, list | tuple | RedisList):
        both = zip_longest(old, new, fillvalue=NOTHING)
        pairs = ((place, first, other) for place, (first, other) in enumerate(both))
    else:
        return

    for name, first, other in pairs:
        if type(first) is not type(other) or first != other:
            yield name, first, other
