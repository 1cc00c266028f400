"""Which other nodes have data to offer, and which cannot go on by themselves.

A node sends digests only while its data are those of a whole entry, so its reports show what it
could put into a snapshot. A node that is stuck says so several times a second.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb, unpackb

STUCK_NOTE: Final = [6, 2]  # kind and version; older releases ignore it
STUCK_SECONDS: Final = 0.5  # for which such a note is valid
REPORT_SECONDS: Final = 2.5  # for which a report is valid; idle nodes send one a second


class Stuck(NamedTuple):
    """A node that waits for the others. The greatest of these is the one that should go on."""

    rank: int = 0  # 0: it cannot go on; 1: it could; 2: it needs no operator for that
    entry: int = 0  # where it stands still
    address: str = ""

    def encode(self) -> bytes:
        """As a note for other nodes."""
        return packb([*STUCK_NOTE, *self])


class Peers:
    """The other nodes' recent reports. `clock` gives the time in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reports: dict[str, tuple[int, float]] = {}
        self._stuck: dict[str, tuple[Stuck, float]] = {}

    def reported(self, nid: str, index: int) -> None:
        """A node has sent its digests up to `index`."""
        self._reports[nid] = index, self._clock() + REPORT_SECONDS

    def receive(self, nid: str, note: bytes) -> None:
        """Handle a note if it says that a node is stuck. Raises ProtocolError."""
        fields = unpackb(note)
        if fields[:2] == STUCK_NOTE:
            stuck = convert(fields[2:5], Stuck, "a note of a node that is stuck")
            self._stuck[nid] = stuck, self._clock() + STUCK_SECONDS

    def stuck(self, nids: Collection[str]) -> dict[str, Stuck]:
        """Those of these nodes that are stuck."""
        now = self._clock()
        return {
            nid: index for nid, (index, end) in self._stuck.items() if now < end and nid in nids
        }

    def sources(self, index: int) -> list[str]:
        """The nodes that could send a snapshot with this entry. Those in doubt come last."""
        now = self._clock()
        nids = [nid for nid, (at, end) in self._reports.items() if now < end and at >= index]
        stuck = self.stuck(nids)
        return sorted(nids, key=lambda nid: (nid in stuck, nid))
