"""Cursors as release 0.1 issues and accepts them, which is what mixed clusters use."""

from bisect import bisect_left
from collections.abc import Collection
from typing import Any
from zlib import crc32

VERSIONS = 1 << 31


class ScanCache:
    """That release's cache for one collection: a sorted list, and the version it was built at."""

    def __init__(self) -> None:
        self.kept: tuple[int, list[tuple[int, Any]]] | None = None

    def step(
        self, source: Collection[str], version: int, cursor: int, count: int
    ) -> tuple[int, list[str]]:
        """`version` is that of the data, the index of the newest entry."""
        if cursor == 0 and len(source) <= count:
            return 0, list(source)
        began = version
        if cursor:
            entries = (version - (cursor >> 32)) % VERSIONS
            began = version - (entries if entries < VERSIONS // 2 else entries - VERSIONS)
        if self.kept is None or self.kept[0] < min(began, version):
            pairs = [(crc32(name.encode("utf-8", "surrogateescape")), name) for name in source]
            self.kept = version, sorted(pairs)
        pairs = self.kept[1]
        start = bisect_left(pairs, (cursor & 0xFFFFFFFF, ""))
        stop = min(start + count, len(pairs))
        while 0 < stop < len(pairs) and pairs[stop][0] == pairs[stop - 1][0]:
            stop += 1
        found = [name for _, name in pairs[start:stop]]
        return (0 if stop == len(pairs) else (began % VERSIONS) << 32 | pairs[stop][0]), found
