"""The notes in which a serving process tells all nodes whether it is ready, and who should lead.

They travel like all notes, but the consensus processes keep them.
"""

from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import unpackb

KEEP_LEAD: Final = packb([*NoteKind.KEEP_LEAD])  # an operator has chosen the current leader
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
        return packb([*NoteKind.READINESS, self.is_ready, self.applied])

    @classmethod
    def decode(cls, note: bytes) -> ReadinessReport:
        """Raises ProtocolError."""
        return convert(unpackb(note)[2:4], cls, "a note about readiness")


class Candidacy(NamedTuple):
    """Whether a node would take writes if it led, and its priority. It precedes each report."""

    takes_writes: bool
    priority: int

    def encode(self) -> bytes:
        """Return the note."""
        return packb([*NoteKind.CANDIDACY, self.takes_writes, self.priority])

    @classmethod
    def decode(cls, note: bytes) -> Candidacy:
        """Raises ProtocolError."""
        return convert(unpackb(note)[2:4], cls, "a note about leading")
