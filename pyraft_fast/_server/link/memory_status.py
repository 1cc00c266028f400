"""The memory status that nodes report to each other."""

from typing import Final, NamedTuple

OVER_PERMILLE: Final = 1050


class MemoryStatus(NamedTuple):
    """How close a node is to `maxmemory`."""

    is_full: bool = False  # it refuses writes that may need more memory
    permille: int = 0  # of its limit, if it allows eviction

    @property
    def is_over(self) -> bool:
        """Whether it would refuse writes as the leader, or evict at once to reach its own limit."""
        return self.is_full or self.permille > OVER_PERMILLE
