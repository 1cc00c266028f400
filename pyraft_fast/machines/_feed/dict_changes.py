"""The changes of one dict of a machine, with the types of its keys and values.

A machine's feed mixes all fields, so its keys and values are untyped. This is the filter behind
`node.changes(Shop).of(lambda shop: shop.orders)`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pyraft_fast.machines._feed.feed import Position


@dataclass(frozen=True)
class DictChange[K, V]:
    """Items that were set, and keys that are gone. With `is_whole`, `items` is the whole dict."""

    items: Mapping[K, V]
    gone: tuple[K, ...]
    is_whole: bool
    # The place of this change in the log, from which a reader can resume on any node.
    position: Position


class DictChanges[K, V]:
    """The feed of one dict. Use `async for` in a coroutine, and `for` in a thread."""

    def __init__(self, changes: Any, field: str) -> None:
        self._changes = changes
        self._field = field

    def __aiter__(self) -> DictChanges[K, V]:
        return self

    async def __anext__(self) -> DictChange[K, V]:
        while (found := self._convert(await anext(self._changes))) is None:
            continue
        return found

    def __iter__(self) -> DictChanges[K, V]:
        return self

    def __next__(self) -> DictChange[K, V]:
        return next(filter(None, map(self._convert, self._changes)))

    def _convert(self, change: Any) -> DictChange[K, V] | None:
        """Translate a `Change` of the machine, or return None if it concerns another field."""
        if change.field is None:  # the whole state
            return DictChange(change.value[self._field], (), True, change.position)
        if change.field != self._field:
            return None
        if change.is_gone:
            return DictChange({}, (change.key,), False, change.position)
        return DictChange({change.key: change.value}, (), False, change.position)
