"""Tracks which other members are ready, so that a leader hands over to one that can serve.

The log alone cannot tell: a node that has just restarted has every entry on disk, and may need
another minute to apply them.
"""

from __future__ import annotations

from typing import Final

from pyraft_fast._ipc.readiness import decode

FRESH_SECONDS: Final = 3.0  # members report every second, unless a handler blocks them


class PeerReadiness:
    """Keeps `ready`, the core's map, up to date. A member that has not reported is not in it."""

    def __init__(self, ready: dict[str, bool]) -> None:
        self._ready = ready
        self._last_contact: dict[str, float] = {}
        self.applied: dict[str, int] = {}  # the last entry that each member has applied
        self.own_note = b""  # this node's last report, to repeat on new links

    def sent(self, note: bytes) -> None:
        """Remember a note of this node if it is a report."""
        if decode(note) is not None:
            self.own_note = note

    def received(self, nid: str, note: bytes, now: float) -> bool:
        """Record a member's note, and return whether it was a report. Raises ProtocolError."""
        report = decode(note)
        if report is None:
            return False
        self._ready[nid], self._last_contact[nid] = report.is_ready, now
        self.applied[nid] = report.applied
        return True

    def forget(self, nid: str) -> None:
        """Drop what a member said before it reconnected, because it may have restarted."""
        self._ready.pop(nid, None)
        self._last_contact.pop(nid, None)
        self.applied.pop(nid, None)

    def expire(self, now: float) -> None:
        """Mark members as not ready if they have stopped reporting."""
        for nid, last_contact in self._last_contact.items():
            if now - last_contact > FRESH_SECONDS:
                self._ready[nid] = False
