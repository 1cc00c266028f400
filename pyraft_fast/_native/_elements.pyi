"""Access to the elements of large collections by position."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, SupportsIndex, final

EARLY_END: Final[int]
LONG_END_MAX: Final[int]
layouts_hold: Final[bool]

@final
class Middle:
    front: deque[Any]
    blocks: deque[Any]
    sizes: deque[int]
    inner: int
    is_even: bool

@final
class HashOrder:
    @property
    def complete(self) -> bool: ...
    @property
    def serial(self) -> int: ...
    def read(self, data: dict[Any, Any], most: int, /) -> bool: ...
    def page(
        self, data: dict[Any, Any], start: int, count: int, /
    ) -> tuple[int, list[Any]] | None: ...
    def early(self, data: dict[Any, Any], skipped: int, /) -> tuple[int, list[Any]]: ...

def keys_at(data: dict[Any, Any], ranks: list[int], /) -> list[Any]: ...
def draw_keys(
    data: dict[Any, Any], count: int, repeats: bool, random: Callable[[], float], /
) -> list[Any] | None: ...
def count_between(
    data: dict[Any, Any], deadlines: dict[Any, int], low: int, high: int, /
) -> int: ...
def without_due(
    fields: dict[Any, Any], deadlines: dict[Any, int], now_ms: int, /
) -> dict[Any, Any]: ...
def places_of(
    items: Sequence[Any],
    wanted: object,
    most: int,
    scan_max: int,
    backwards: bool,
    as_bytes: bytes | None = None,
    /,
) -> list[int]: ...
def long_length(self: Any, /) -> int: ...
def long_push(self: Any, value: Any, /) -> int: ...
def long_appendleft(self: Any, value: Any, /) -> None: ...
def long_popleft(self: Any, /) -> Any: ...
def long_pop(self: Any, index: SupportsIndex = -1, /) -> Any: ...
def between(items: Sequence[Any], start: int, stop: int, /) -> list[Any]: ...
