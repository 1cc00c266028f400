"""Remembers a node's election timeout across restarts, since leases may still rest on it.

A node with a timeout of 3 s promises its leader not to vote for that long. If it is restarted with
300 ms, it must still wait for 3 s. So a long timeout is on disk before any lease rests on it, and
stays there until those leases are over. Without a file, the default timeout is assumed.
"""

import asyncio
from typing import Final

from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small, write_small

ASSUMED_MS: Final = 300  # part of the file format: it must not follow the default setting


class PromiseFile:
    """Reads the file, and raises it to `wanted_ms`. That blocks, so call it off the loop.

    `former_ms` is the longest promise of earlier runs. `allowed_ms` is the longest that this run
    may make, which is less than `wanted_ms` only if the file could not be written.
    """

    def __init__(self, folder: str, nid: str, cluster: int, wanted_ms: int, disk: Disk) -> None:
        self._path = NodeFile.PROMISE.path(folder, nid)
        self._cluster = cluster
        self._disk = disk
        self.former_ms = self._read()
        is_covered = wanted_ms <= self.former_ms or self._write(wanted_ms)
        self.allowed_ms = wanted_ms if is_covered else self.former_ms

    async def lower(self) -> None:
        """Record a shorter timeout, once the promises of earlier runs are over."""
        needed_ms = max(self.allowed_ms, ASSUMED_MS)
        if needed_ms < self.former_ms:
            await asyncio.sleep(self.former_ms / 1000)
            await asyncio.get_running_loop().run_in_executor(None, self._write, needed_ms)

    def _read(self) -> int:
        match read_small(self._path, self._disk):
            case [self._cluster, int(promise_ms)]:
                return promise_ms
        return ASSUMED_MS

    def _write(self, promise_ms: int) -> bool:
        return write_small(self._path, [self._cluster, promise_ms], self._disk)
