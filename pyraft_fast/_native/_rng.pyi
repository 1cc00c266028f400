"""Random numbers that are the same in every process."""

from typing import Final, final

@final
class Generator:
    is_wide: Final[bool]
    state: int | tuple[int, ...]
    def start(self, seed: bytes, stream: int, /) -> None: ...
    def random(self, /) -> float: ...
    def getrandbits(self, k: int, /) -> int: ...
