"""Hash slots of keys and commands."""

from collections.abc import Callable
from typing import Any, Final, final

NO_SLOT: Final[int]
CROSS_SLOT: Final[int]

def slot_of(key: object, /) -> int: ...
def keys_in(keys: Any, chosen: bytes, /) -> list[Any]: ...

@final
class Route:
    def __new__(
        cls,
        table: bytearray,
        keys: Callable[[Any], list[Any]] | tuple[int, int, int],
        count_at: int = 0,
        /,
    ) -> Route: ...
    def slot(self, words: Any) -> int: ...
    def is_served(self, words: Any) -> bool: ...

@final
class RoutedHandler:
    def __new__(
        cls, route: Route, served: Callable[[Any, Any], Any], other: Callable[[Any, Any], Any], /
    ) -> RoutedHandler: ...
    def run(self, node: Any, words: Any, /) -> Any: ...
