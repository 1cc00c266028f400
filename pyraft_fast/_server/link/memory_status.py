"""The memory status that nodes report to each other."""

from __future__ import annotations

from typing import NamedTuple


class MemoryStatus(NamedTuple):
    """How close a node is to `maxmemory`."""

    is_full: bool = False  # it refuses writes that may need more memory
    permille: int = 0  # of its limit, if it allows eviction
