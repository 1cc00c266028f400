"""The sizes of values, by their content alone: packed or not, a value has the same size."""

from collections import deque
from typing import Any, Final

from pyraft_fast._commands.data.costs import STREAM_ENTRY_UNITS
from pyraft_fast._native._keyspace import (
    PackedHash,
    PackedList,
    PackedSet,
    PackedSortedSet,
    PackedView,
    StringView,
)
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.types import RedisSet, SetReply, SortedSet, Stream

DEPTH_MAX: Final = 5  # enough for the reply of XREADGROUP
_SEQUENCES: Final[tuple[type, ...]] = (list, tuple, deque, SortedSet, RedisSet, SetReply)
_COLLECTIONS: Final[tuple[type, ...]] = (PackedView, dict, *_SEQUENCES)


def count_elements(value: Any) -> int:
    """The number of elements in a collection, or 0 for any other value."""
    kind = type(value)
    if kind is Stream:
        return STREAM_ENTRY_UNITS * len(value)
    return len(value) if issubclass(kind, _COLLECTIONS) else 0


def weigh(value: Any, depth: int = 0) -> int:
    """The bytes of all strings in a value or a reply."""
    if isinstance(value, str):
        return len(value) if value.isascii() else StringView(str(value)).size
    if isinstance(value, bytes):
        return len(value)
    if type(value) is RawText:
        return value.size
    if isinstance(value, (int, float)):
        return 0
    size_bytes = 0
    if depth < DEPTH_MAX:
        for part in _parts_of(value):
            size_bytes += weigh(part, depth + 1)
    return size_bytes


def _parts_of(value: Any) -> Any:
    kind = type(value)
    if kind is PackedHash:
        return value.flat()
    if kind is PackedList:
        return value.between(0, len(value))
    if kind is PackedSet:
        return value.members()
    if kind is PackedSortedSet:
        return value.members(0, len(value))
    if kind is Stream:
        return value.behind(-1, keeps_raw=True)
    if isinstance(value, dict):
        return [*value, *value.values()]
    return value if isinstance(value, _SEQUENCES) else ()
