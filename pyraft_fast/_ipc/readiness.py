"""The notes in which a serving process tells all nodes whether it is ready, and who should lead.

They travel like the notes about digests, but the consensus processes keep them.
"""

from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._native._entry import unpackb

KIND: Final = "ready"
PREFIX: Final = packb([KIND, 0, 0, 0])[:-2]
CANDIDACY_KIND: Final = "candidacy"
CANDIDACY_PREFIX: Final = packb([CANDIDACY_KIND, 0, 0, 0])[:-2]
KEEP_LEAD: Final = packb(["keep lead", 0])  # an operator has chosen the current leader
# The reasons for not being ready that `status` looks for.
DISK_STUCK: Final = "the node's disk does not finish a write"
NOT_STORED: Final = "no majority stores new entries"
DISK_FULL: Final = "the node's disk is full"


class ReadinessReport(NamedTuple):
    """Whether a node is ready, and the last entry that it has applied."""

    is_ready: bool
    applied: int

    def encode(self) -> bytes:
        """Return the note."""
        return packb([KIND, 0, self.is_ready, self.applied])


class Candidacy(NamedTuple):
    """Whether a node would take writes if it led, and its priority. It precedes each report."""

    takes_writes: bool
    priority: int

    def encode(self) -> bytes:
        """Return the note."""
        return packb([CANDIDACY_KIND, 0, self.takes_writes, self.priority])


def decode(note: bytes) -> ReadinessReport | Candidacy | None:
    """Return the content of `note`, or None for another kind of note. Raises ProtocolError."""
    if note.startswith(PREFIX):
        return convert(unpackb(note)[2:], ReadinessReport, "a note about readiness")
    if note.startswith(CANDIDACY_PREFIX):
        return convert(unpackb(note)[2:], Candidacy, "a note about leading")
    return None
