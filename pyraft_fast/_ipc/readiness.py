"""The note in which a serving process tells the other nodes whether it is ready.

It travels like the notes about digests, but the receiving consensus process keeps it. Release
0.2 passes it on to its serving process, which ignores notes of an unknown version.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from pyraft_fast._native._entry import unpackb
from pyraft_fast._serialization import convert, packb

KIND: Final = "ready"
PREFIX: Final = packb([KIND, 0, 0, 0])[:-2]


class ReadinessReport(NamedTuple):
    """Whether a node is ready, and the last entry that it has applied."""

    is_ready: bool
    applied: int

    def encode(self) -> bytes:
        """Return the note."""
        return packb([KIND, 0, self.is_ready, self.applied])


def decode(note: bytes) -> ReadinessReport | None:
    """Return the report in `note`, or None for another kind of note. Raises ProtocolError."""
    if not note.startswith(PREFIX):
        return None
    return convert(unpackb(note)[2:], ReadinessReport, "a note about readiness")
