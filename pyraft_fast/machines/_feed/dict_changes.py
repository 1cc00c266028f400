"""The changes of one dict or of a selection from it, with the types of its keys and values.

A machine's changes mix all fields, so their keys and values are untyped. This is what
`node.changes(Shop).of(lambda shop: shop.orders)` returns.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pyraft_fast.machines._feed.feed import Position


@dataclass(frozen=True)
class DictChange[K, V]:
    """Items that were set, and keys that are gone. With `is_whole`, `items` has all items."""

    items: Mapping[K, V]
    gone: tuple[K, ...]
    is_whole: bool
    # The place of this change in the log, from which a reader can resume on any node.
    position: Position


class DictChanges[K, V]:
    """The feed of a dict or a selection. Use `async for` in a coroutine, and `for` in a thread."""

    def __init__(self, changes: Any, field: str) -> None:
        self._changes = changes
        self._field = field

    def __aiter__(self) -> DictChanges[K, V]:
        return self

    async def __anext__(self) -> DictChange[K, V]:
        return self._convert(await anext(self._changes))

    def __iter__(self) -> DictChanges[K, V]:
        return self

    def __next__(self) -> DictChange[K, V]:
        return self._convert(next(self._changes))

    def _convert(self, change: Any) -> DictChange[K, V]:
        if change.field is None:  # the whole state
            return DictChange(change.value[self._field], (), True, change.position)
        if change.is_gone:
            return DictChange({}, (change.key,), False, change.position)
        return DictChange({change.key: change.value}, (), False, change.position)
