"""A loop over a machine's dict, which forgets the values that were neither changed nor kept."""

from collections.abc import Callable, Iterator
from typing import Any, final

@final
class Loop:
    def __init__(
        self,
        table: Any,
        names: Iterator[str],
        key_of: Callable[[str], Any] | None,
        records: tuple[type, ...] | None,
        leaves: tuple[type, ...],
    ) -> None: ...
    def __iter__(self) -> Loop: ...
    def __next__(self) -> Any: ...
