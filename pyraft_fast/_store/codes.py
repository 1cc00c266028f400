"""Converts stored values to msgpack data and back, so that a snapshot restores the same state.

msgpack knows only *plain* values: None, bool, int, float, str, bytes, and lists and dicts of those.
So `freeze` turns a stored value into a type code and a plain value, and `thaw` reverses that:

    "tea"                       PLAIN        "tea"
    a sorted set with a=1, b=2  SORTED_SET   ["a", 1.0, "b", 2.0]
    ("x", 7)                    TAGGED       [_TUPLE, 2, _LEAF, "x", _LEAF, 7]

TAGGED covers whatever else a handler may store, such as a tuple, a Decimal or a deeply nested
value. Its list is flat, so that it stays within the decoder's limit on nesting. Order is preserved
wherever it can affect a result.

A built-in `set` is refused, because its order differs between processes. A member of a str or int
enum is written as its value.

ext/snapshot writes the same forms straight from the stored values, so change both together.
"""

from collections.abc import Callable, Generator, Hashable, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from operator import index
from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._elements import has_only
from pyraft_fast._native._entry import ENCODED_ELEMENTS, Packed, unpacked
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import StoredList, enum_value
from pyraft_fast._native._raw_text import RawText, decode_raw, make_raw
from pyraft_fast._native._scalars import decode_scalar, encode_scalar, needs_tag
from pyraft_fast._native._snapshot import learn_layouts
from pyraft_fast._store import rules
from pyraft_fast._store.stream_codes import (
    at_once,
    freeze_stream,
    shift_times,
    thaw_stream,
)
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
    TreeNode,
)
from pyraft_fast._store.types.streams import Consumer, ConsumerGroup, Delivery
from pyraft_fast.errors import CommandError, StorageError

# The type codes of a snapshot's items. Files hold these numbers, so they must not change.
ABSENT: Final = 0  # a deadline without a key
PLAIN: Final = 1
LIST: Final = 2
HASH: Final = 3
SET: Final = 4
SORTED_SET: Final = 5
TREE: Final = 6
TAGGED: Final = 7
SCRIPT: Final = 8  # a cached script for EVALSHA, not a key
WATCH: Final = 9  # the keys that a client watches; see `watches`
STREAM: Final = 10
DATABASE: Final = 11  # the database that the following items belong to
LIBRARY: Final = 12  # a function library's code and contents; see `libraries`
EXPIRING_HASH: Final = 13  # each field with its value and its deadline
ALIAS: Final = 14  # two places that hold the same list or dict; see `aliases`
KEYLESS: Final = frozenset({SCRIPT, WATCH, LIBRARY, ALIAS})  # their names are no keys of the data

# Where long strings may stay undecoded when a snapshot is loaded: 0 is the value itself, and 1 its
# elements. A stream keeps its entries in snapshot encoding, so those are not decoded at all.
RAW_DEPTHS: Final = {PLAIN: 0, LIST: 1, HASH: 1, EXPIRING_HASH: 1, STREAM: ENCODED_ELEMENTS}

_LEAVES: Final = frozenset({type(None), bool, int, float, str, RawText, bytes})
_KEYS: Final = frozenset({int, str, bytes})  # the dict keys that the codec accepts
_NESTING_MAX: Final = 100
_PLAIN_NESTING_MAX: Final = 20  # below limits.NESTING_MAX, since files add levels of their own
# Tags inside TAGGED values. `_native._scalars` uses higher ones for decimals, dates and the like.
_LEAF, _PLAIN_LIST, _TUPLE, _RAFT_LIST, _DICT, _TREE, _SET, _ZSET, _STREAM, _EXPIRING = range(10)

# Show the native snapshot writer a sample of each type, so that it can read their attributes from
# memory. If it cannot find them, snapshots fall back on `freeze`, which takes more memory.
with suppress(LookupError):
    learn_layouts(
        stored_list_kind=StoredList,
        short_list=RedisList(),
        long_list=LongList(),
        members=RedisSet(),
        sorted_set=SortedSet(),
        expiring_hash=ExpiringHash(),
        tree=TreeNode(),
        stream=Stream(),
        group=ConsumerGroup(0, 0),
        consumer=Consumer("sample", 0),
        delivery=Delivery(Consumer("sample", 0), 0, 0),
    )


def is_plain(value: Any, depth: int = 0) -> bool:
    """Whether `value` survives a round trip through msgpack. An enum comes back as its value."""
    kind = type(value)
    if kind in _LEAVES:
        return not needs_tag(value)  # as an int of more than 64 bits does
    if kind not in (dict, list):  # a `StoredList` equals `list`
        return enum_value(value) is not None
    if depth >= _PLAIN_NESTING_MAX:
        return False
    if kind is not dict:
        return all(
            (type(item) is str and item.isascii()) or is_plain(item, depth + 1) for item in value
        )
    return all(
        ((type(key) is str and key.isascii()) or _is_plain_key(key)) and is_plain(item, depth + 1)
        for key, item in value.items()
    )


def _is_plain_key(key: object) -> bool:
    return is_plain(key) if type(key) in _KEYS else enum_value(key) is not None


def freeze(value: Any) -> tuple[int, Any]:
    """Convert a value to (type code, plain value). Raises CommandError if it cannot be stored."""
    code, plain = _freeze(value)
    return code, decode_raw(plain)


def with_raw_texts(code: int, plain: Any) -> Any:
    """Turn the long binary strings of a plain value into raw texts, which take less memory."""
    depth = RAW_DEPTHS.get(code, -1)
    # A stream's ENCODED_ELEMENTS is negative too, so streams are returned unchanged.
    return make_raw(plain, depth) if depth >= 0 else plain


def _freeze(value: Any) -> tuple[int, Any]:
    kind = type(value)
    if kind is str:
        return PLAIN, value
    if kind is Packed:
        return unpacked(value)  # its bytes hold both the type code and the plain value

    if kind is RedisSet and is_plain(value.items):
        return SET, list(value.items)
    if kind is SortedSet:
        return SORTED_SET, [part for item in value.items() for part in item]
    if kind is Stream:
        return STREAM, freeze_stream(value)
    if kind is RedisList or kind is LongList:
        items = value.between(0, len(value))
        return (LIST, items) if is_plain(items) else (TAGGED, _tag(value, []))
    if kind is ExpiringHash:
        flat = value.flat()
        # `_untag` reads a payload after every tag. This tag needs none, so the 0 fills its place.
        return (EXPIRING_HASH, flat) if is_plain(flat) else (TAGGED, _tag(flat, [_EXPIRING, 0]))
    if kind is TreeNode and _is_plain_tree(value, 0):
        return TREE, _plain_tree(value)

    if is_plain(value):
        return (HASH if kind is dict else PLAIN), value
    return TAGGED, _tag(value, [])


def thaw(code: int, value: Any) -> Any:
    """The inverse of `freeze`. Raises StorageError for an unknown code or a malformed value."""
    if code in (PLAIN, HASH):
        return value
    try:
        if code == LIST:
            return RedisList(value) if len(value) < thresholds.long_list_min else LongList(value)
        if code == SET:
            return RedisSet(value)
        if code == SORTED_SET:
            return SortedSet(zip(value[::2], map(float, value[1::2]), strict=True))
        if code == TREE:
            return _tree(value)
        if code == STREAM:
            return at_once(thaw_stream(value))
        if code == EXPIRING_HASH:
            return ExpiringHash.of_flat(value)
        if code == TAGGED:
            return _untag_whole(value)
    except (TypeError, ValueError, IndexError, RecursionError) as error:
        raise StorageError(f"a value of type code {code} is malformed: {error}") from error
    raise StorageError(f"unknown type code {code!r}")


def shift_clock(code: int, plain: Any, ms: int) -> None:
    """Add `ms` to the times in a plain value, in place, for a cluster with another log clock."""
    if code == STREAM:
        shift_times(plain, ms)
    elif code == EXPIRING_HASH:
        # The list has three items for each field: its name, its value and its deadline.
        plain[2::3] = [shifted(deadline, ms) for deadline in plain[2::3]]
    elif code == TAGGED and plain[0] == _EXPIRING:
        flat = _untag_whole(plain[2:])  # skip the tag and its unused payload
        shift_clock(EXPIRING_HASH, flat, ms)
        plain[2:] = _tag(flat, [])


def shifted(deadline: int | None, ahead_ms: int) -> int | None:
    """Convert a deadline to another log's clock. A negative one is by the wall clock, and stays.

    A result below 0 becomes 0, since it would otherwise be read as a wall-clock time.
    """
    return deadline if deadline is None or deadline < 0 else max(0, deadline + ahead_ms)


def thaw_in_steps(code: int, value: Any) -> Generator[None, None, Any]:
    """Like `thaw`, but yields regularly while it builds a large collection."""
    steps = _IN_STEPS.get(code)
    if steps is None or type(value) is not list:
        return thaw(code, value)
    try:
        return (yield from steps(value))
    except (TypeError, ValueError, IndexError) as error:
        raise StorageError(f"a value of type code {code} is malformed: {error}") from error


def _thaw_set(members: list[Hashable]) -> Generator[None, None, RedisSet]:
    thawed = RedisSet()
    step = thresholds.thaw_step_elements
    for at in range(0, len(members), step):
        thawed.update(members[at : at + step])
        yield
    return thawed


def _thaw_sorted_set(flat: list[Any]) -> Generator[None, None, SortedSet]:
    thawed = SortedSet()
    step = 2 * thresholds.thaw_step_elements
    for at in range(0, len(flat), step):
        part = flat[at : at + step]
        for member, score in zip(part[::2], part[1::2], strict=True):
            thawed.add(member, float(score))
        yield
    return thawed


def _thaw_expiring_hash(flat: list[Any]) -> Generator[None, None, ExpiringHash]:
    thawed = ExpiringHash()
    step = 3 * thresholds.thaw_step_elements
    for at in range(0, len(flat), step):
        thawed.add_flat(flat[at : at + step])
        yield
    return thawed


_IN_STEPS: Final[dict[int, Callable[[list[Any]], Generator[None, None, Any]]]] = {
    EXPIRING_HASH: _thaw_expiring_hash,
    SET: _thaw_set,
    SORTED_SET: _thaw_sorted_set,
    STREAM: thaw_stream,
}


def clone(value: Any, takes_enums: bool = True) -> Any:
    """Make a deep copy. Raises CommandError if the value cannot be stored.

    Members of enums become their values. Without `takes_enums`, they count as unstorable, as COPY
    requires below level `rules.STORED_ENUMS`.
    """
    kind = type(value)
    if kind in _LEAVES:
        return value
    if kind is SortedSet or kind is Stream:
        return value.copy()
    if kind is ExpiringHash:
        return ExpiringHash.of_flat([clone(part, takes_enums) for part in value.flat()])
    if kind is RedisList and has_only(items := value.between(0, len(value)), _LEAVES):
        return RedisList(items)
    elements = _elements_of(value)
    if elements is not None and has_only(elements, _LEAVES):
        return value.copy()

    # Copy anything else by encoding and decoding it, which also checks that it can be stored.
    flat = _tag(value, [])
    for at, part in enumerate(flat):
        if (scalar := enum_value(part)) is not None:
            if not takes_enums:
                raise CommandError(f"a value of type {type(part).__name__} cannot be stored")
            flat[at] = scalar
    return _untag_whole(flat)


def _elements_of(value: object) -> Iterable[object] | None:
    """Those parts of a long list, set or hash that may be containers, or None for another type."""
    if type(value) is dict:
        return chain(value, value.values())
    if type(value) is LongList:
        return value.unpacked_elements()
    return value.items if type(value) is RedisSet else None


def _is_plain_tree(node: TreeNode, depth: int) -> bool:
    """Whether a tree can be written as nested dicts.

    None of its leaves may be a dict, since that would come back as a subtree.
    """
    if depth >= _PLAIN_NESTING_MAX:
        return False
    return all(
        type(name) is str
        and not needs_tag(name)
        and (
            _is_plain_tree(entry, depth + 1)
            if type(entry) is TreeNode
            else not isinstance(entry, dict) and is_plain(entry, depth + 1)
        )
        for name, entry in node.items()
    )


def _plain_tree(node: TreeNode) -> dict[str, object]:
    return {
        name: _plain_tree(entry) if type(entry) is TreeNode else entry
        for name, entry in node.items()
    }


def _tree(entries: dict[str, object]) -> TreeNode:
    return TreeNode(
        (name, _tree(entry) if isinstance(entry, dict) else entry)
        for name, entry in entries.items()
    )


def _tag(value: Any, out: list[Any]) -> list[Any]:
    """Append `value` to `out`: a tag and a leaf, or a tag, a count and that many parts.

    A client's JSON may be nested more deeply than Python can recurse, so this keeps its own stack.
    """
    has_depth_limit = not entry_allows(rules.JSON_VALUES)
    stack: list[tuple[int, Iterator[Any]]] = [(0, iter((value,)))]  # each container's id and parts
    open_ids: set[int] = set()
    while stack:
        for part in stack[-1][1]:
            if needs_tag(part):
                out += encode_scalar(part)
            elif type(part) in _LEAVES or enum_value(part) is not None:
                out += (_LEAF, part)
            elif id(part) in open_ids or (has_depth_limit and len(stack) > _NESTING_MAX):
                raise CommandError(f"values nested deeper than {_NESTING_MAX} cannot be stored")
            else:
                stack.append((id(part), _open_container(part, out)))
                open_ids.add(id(part))
                break
        else:
            open_ids.discard(stack.pop()[0])
    return out


def _open_container(value: Any, out: list[Any]) -> Iterator[Any]:
    """Append a container's tag and payload, and return the parts that need tags of their own."""
    kind = type(value)
    if kind is SortedSet:
        out += (_ZSET, 2 * len(value))
        out += (part for item in value.items() for part in item)
        return iter(())
    if kind is Stream:
        out += (_STREAM, freeze_stream(value))
        return iter(())

    if kind is LongList:
        kind = RedisList
    elif kind is ExpiringHash:  # inside another value, its fields do not expire
        kind = dict
    if kind not in _TAGS:
        raise CommandError(f"a value of type {kind.__name__} cannot be stored")
    out += (_TAGS[kind], len(value))
    return chain.from_iterable(value.items()) if isinstance(value, dict) else iter(value)


_TAGS: Final[dict[type, int]] = {
    list: _PLAIN_LIST, tuple: _TUPLE, RedisList: _RAFT_LIST, RedisSet: _SET, dict: _DICT,
    TreeNode: _TREE,
}  # fmt: skip
_CONTAINERS: Final = {tag: kind for kind, tag in _TAGS.items()}


def _untag_whole(flat: list[Any]) -> Any:
    """The inverse of `_tag`. Raises ValueError if `flat` is malformed."""
    parts = iter(flat)
    whole: list[Any] = []
    stack = [(_PLAIN_LIST, 1, whole)]  # each open container's tag, count and parts so far
    try:
        while not whole:
            tag, count, items = stack[-1]
            if len(items) >= count:
                stack.pop()
                stack[-1][2].append(_container_of(tag, items))
                continue

            tag, payload = next(parts), next(parts)
            if tag == _EXPIRING:
                stack.append((tag, 1, []))
            elif tag in _CONTAINERS:
                stack.append((tag, index(payload) * (2 if tag in (_DICT, _TREE) else 1), []))
            else:
                items.append(_untag_leaf(tag, payload, parts))
    except StopIteration:
        raise ValueError("it is truncated") from None

    if next(parts, parts) is not parts:  # the iterator itself serves as the end marker
        raise ValueError("it has trailing data")
    return whole[0]


def _container_of(tag: int, items: list[Any]) -> Any:
    if tag == _EXPIRING:
        return ExpiringHash.of_flat(items[0])
    if tag in (_DICT, _TREE):
        return _CONTAINERS[tag](zip(items[::2], items[1::2], strict=True))
    return _CONTAINERS[tag](items)


def _untag_leaf(tag: int, payload: Any, parts: Iterator[Any]) -> Any:
    """Read a value whose parts have no tags."""
    if tag == _LEAF:
        return payload
    if tag == _ZSET:
        flat = [next(parts) for _ in range(payload)]
        return SortedSet(zip(flat[::2], map(float, flat[1::2]), strict=True))
    if tag == _STREAM:
        return at_once(thaw_stream(payload))

    # Any other tag must be that of a scalar, such as a Decimal, whose payload is its text.
    if type(payload) is not str:
        raise ValueError(f"unknown tag {tag!r}")
    return decode_scalar(tag, payload)
