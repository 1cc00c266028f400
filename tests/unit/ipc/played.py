"""Seeded fakes for the rest of the cluster and the node's files.

`Cluster` is the committed history, which a node learns bit by bit. `Files` are the snapshots on its
disk.
"""

from collections import deque
from random import Random
from typing import Any, NamedTuple

from pyraft_fast._base.limits import SNAPSHOTS_KEPT
from pyraft_fast._native import _entry
from pyraft_fast._native._ring import SIZE_MIN

OWN = 9  # the incarnation of the node under test
OTHER = 5  # that of another node, whose clients also write


def idle(*_: Any, **__: Any) -> None:
    """Do nothing. Stands in for whatever these tests do not cover."""


class Committed(NamedTuple):
    """An entry that no node will ever take back."""

    index: int
    term: int
    record: bytes
    session: tuple[int, int, int]  # origin, start, batch


class Session(NamedTuple):
    """The last batch that took effect."""

    start: int
    batch: int

    def after(self, start: int, batch: int) -> Session:
        """Return the session after a batch of this origin, or `self` if it has no effect."""
        is_next = start == self.start and batch == self.batch + 1
        return Session(start, batch) if is_next or (start > self.start and batch == 1) else self


class Cluster:
    """Everything that was ever committed, in order."""

    def __init__(self, rng: Random, ring_bytes: int) -> None:
        self.rng = rng
        self.ring_bytes = ring_bytes
        self.history: list[Committed] = []
        self.sessions: list[Session] = [Session(0, 0)]  # OWN's session after each entry

    @property
    def last(self) -> int:
        """The newest index."""
        return len(self.history)

    def commit(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Commit one more entry."""
        index = self.last + 1
        term = 1 + index // 7
        record = _entry.seal(
            _entry.KIND_COMMANDS, index, term, 0, origin, start, batch, count, payload
        )
        self.history.append(Committed(index, term, record, (origin, start, batch)))
        own = self.sessions[-1]
        self.sessions.append(own.after(start, batch) if origin == OWN else own)

    def commit_foreign(self, count: int) -> None:
        """Commit other nodes' entries. Most are small, and some are several times the ring."""
        for _ in range(count):
            size = self.rng.choice((0, 8, 60, 300, self.ring_bytes // 4, self.ring_bytes // 4))
            size += self.rng.randrange(-size // 8, 70) if size else 0
            if self.rng.random() < 0.04:
                size = self.rng.randrange(self.ring_bytes, 4 * self.ring_bytes)
            self.commit(OTHER, 1, 1, 1, self.rng.randbytes(max(size, 0)))


class Files:
    """The names of the finished snapshots on a node's disk, and their pruning."""

    def __init__(self, rng: Random) -> None:
        self.folder = "/" + "f" * rng.choice((1, 300, 900, 3000))  # makes long records
        self.there: dict[str, tuple[int, int]] = {"": (0, 0)}  # index and age; "": the empty data
        self.ages = 0
        self.pruning: deque[tuple[str, ...]] = deque()  # jobs for the snapshot thread

    def add(self, index: int) -> str:
        """Add a finished snapshot up to `index`, and return its path."""
        self.ages += 1
        path = f"{self.folder}/{index}-{self.ages}"
        self.there[path] = (index, self.ages)
        return path

    def newest(self) -> tuple[str, int]:
        """Return the path and index of the snapshot that a restart would find."""
        path = max(self.there, key=lambda each: self.there[each])
        return path, self.there[path][0]

    def prune(self, *besides: str) -> None:
        """Queue a prune for the snapshot thread, as SnapshotReceiver does."""
        self.pruning.append(besides)

    def pruned(self) -> bool:
        """Run the oldest queued prune. Return False if there is none."""
        if not self.pruning:
            return False
        besides = self.pruning.popleft()
        old = sorted(filter(None, self.there), key=lambda each: self.there[each], reverse=True)
        for path in old[SNAPSHOTS_KEPT:]:
            if path not in besides:
                del self.there[path]
        return True


RING_SIZES = (SIZE_MIN, SIZE_MIN, 2 * SIZE_MIN)
SLOT_SIZES = (1, 40, 300)
