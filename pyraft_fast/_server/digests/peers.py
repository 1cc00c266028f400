"""Tracks which other nodes could send a snapshot, and which are stuck, for `_server.repair`.

A node reports digests only while its data are complete. So a recent report up to entry 80 shows
that its sender could write a snapshot that includes entry 80.

A node is *stuck* if it cannot apply the log, or if no majority confirms its data. It says so
several times a second. No message takes that back: the note simply expires.
"""

from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb, unpackb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._server.digests.ties import Testimony

STUCK_SECONDS: Final = 0.5  # for which the note of a stuck node is valid
REPORT_SECONDS: Final = 2.5  # for which a report is valid; idle nodes send one a second

# The values of `Stuck.rank`, which says whether a node could resume the log from its own data,
# without a snapshot. That may change results that clients have seen.
CANNOT_GO_ON: Final = 0  # it lacks the handler, or has stopped in the middle of an entry
NEEDS_CONSENT: Final = 1  # it could, if an operator sends it RAFT.ACCEPT
MAY_GO_ON: Final = 2  # it could, and is allowed to, as by `--accept-changes`


class Stuck(NamedTuple):
    """The note of a node that waits for the others.

    If no node has the right data, one must go on with its own. The nodes choose the greatest of
    these tuples, so the order of the fields matters.
    """

    rank: int = CANNOT_GO_ON
    entry: int = 0  # the index at which it has stalled
    address: str = ""  # where an operator can send RAFT.ACCEPT

    def encode(self, testimony: Testimony | None = None) -> bytes:
        """Encode the note in msgpack.

        In a *tie*, no majority has the same data. Each node then adds its *testimony*, which has
        its recent sums of digests; see `ties`.
        """
        return packb([*NoteKind.STUCK, *self, *([] if testimony is None else [[*testimony]])])


class Peers:
    """The other nodes' recent reports. `clock` gives the time in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reports: dict[str, tuple[int, float]] = {}  # by node: (index, when that expires)
        self._stuck: dict[str, tuple[Stuck, float]] = {}  # by node: (note, when that expires)
        self._testimonies: dict[str, Testimony] = {}  # by node, from those notes

    def reported(self, nid: str, index: int) -> None:
        """Record that a node has just reported its digests up to `index`."""
        self._reports[nid] = index, self._clock() + REPORT_SECONDS

    def receive(self, nid: str, note: bytes) -> None:
        """Take the note of a node that is stuck. Raises ProtocolError."""
        fields = unpackb(note)  # the note's kind and version, a `Stuck`, and perhaps a testimony
        stuck = convert(fields[2:5], Stuck, "a note of a node that is stuck")
        self._stuck[nid] = stuck, self._clock() + STUCK_SECONDS
        self._testimonies.pop(nid, None)
        if len(fields) > 5:
            self._testimonies[nid] = convert(fields[5], Testimony, "a testimony")

    def testimonies(self, nids: Collection[str]) -> dict[str, Testimony]:
        """Return the testimonies in the unexpired notes of these nodes."""
        stuck = self.stuck(nids)
        return {nid: one for nid, one in self._testimonies.items() if nid in stuck}

    def forget_stuck(self) -> None:
        """Drop the notes, which a repair has made obsolete."""
        self._stuck.clear()

    def stuck(self, nids: Collection[str]) -> dict[str, Stuck]:
        """Return the unexpired notes of these nodes, by node id."""
        now = self._clock()
        return {nid: note for nid, (note, end) in self._stuck.items() if now < end and nid in nids}

    def sources(self, index: int) -> list[str]:
        """Return the nodes that could send a snapshot with this entry, the stuck ones last."""
        now = self._clock()
        nids = [nid for nid, (at, end) in self._reports.items() if now < end and at >= index]
        stuck = self.stuck(nids)
        return sorted(nids, key=lambda nid: (nid in stuck, nid))
