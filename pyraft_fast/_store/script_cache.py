"""The Lua scripts that EVALSHA can run, by their SHA-1.

Every node must find the same scripts when it applies an EVALSHA. So unlike in Redis, this cache is
replicated and stored in snapshots.

The cache also holds two notes about the log entry in which scripts are running.
"""

import hashlib
from collections import OrderedDict

from pyraft_fast._store.words import raw


def sha_of(script: str) -> str:
    """Return the SHA-1 that names a script."""
    return hashlib.sha1(raw(script), usedforsecurity=False).hexdigest()


class ScriptCache(OrderedDict[str, str]):
    """Scripts by SHA-1, oldest first. Remove them with `trim` or `clear`, which update `chars`."""

    __slots__ = ("chars", "full_index", "runaway_index", "runaways")  # every script reads some

    def __init__(self) -> None:
        super().__init__()
        self.chars = 0

        # The last log entry whose sender was over maxmemory. Nodes differ in their memory use, so
        # scripts go by this mark when they refuse a write (`_commands.growth`).
        self.full_index = -1

        # The log entry in which a script last ran out of steps, and all scripts that did so there.
        # Further calls of them in the same entry fail at once.
        self.runaway_index = -1
        self.runaways: set[str] = set()

    def __setitem__(self, sha: str, script: str) -> None:
        self.chars += len(script) - len(self.get(sha, ""))
        super().__setitem__(sha, script)

    def trim(self, chars_max: int) -> None:
        """Drop the oldest scripts until the rest fit into `chars_max`."""
        while self.chars > chars_max:
            self.chars -= len(self.popitem(last=False)[1])

    def clear(self) -> None:
        """Drop all scripts."""
        super().clear()
        self.chars = 0
        self.full_index = -1
        self.runaways.clear()

    def record_runaway(self, name: str, index: int) -> None:
        """Record that a script or function ran out of steps in log entry `index`."""
        if index != self.runaway_index:
            self.runaway_index, self.runaways = index, set()
        self.runaways.add(name)
