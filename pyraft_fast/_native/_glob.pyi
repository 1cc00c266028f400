"""Redis' glob patterns, with a limit on the total matching time per pattern."""

from typing import final

@final
class Glob:
    def __new__(cls, pattern: bytes, spare: int, /) -> Glob: ...
    @property
    def spare(self) -> int: ...
    def fits(self, word: str, /) -> bool: ...
