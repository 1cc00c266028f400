"""Tracks which other members are ready, so that a leader hands over to one that can serve.

The log alone cannot tell: a node that has just restarted has every entry on disk, and may need
another minute to apply them.
"""

from typing import Final

from pyraft_fast._ipc.call_mark import GUILTY_PREFIX
from pyraft_fast._ipc.readiness import KEEP_LEAD, Candidacy, decode
from pyraft_fast._raft.fitness import UNREPORTED
from pyraft_fast._raft.raft import Raft

FRESH_SECONDS: Final = 3.0  # members report every second, unless a handler blocks them


class PeerReadiness:
    """Keeps the core's `ready` and `fitness` up to date. Members are in them once they report."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._last_contact: dict[str, float] = {}
        self.own_notes: dict[object, bytes] = {}  # the last of each kind, to repeat on new links

    def sent(self, note: bytes) -> None:
        """Record a note of this node if new links need it. Raises ProtocolError."""
        report = decode(note)
        if report is not None:
            self.own_notes[type(report)] = note
        elif note.startswith(GUILTY_PREFIX):  # a restarted node must know them before it leads
            self.own_notes[GUILTY_PREFIX] = note
        if isinstance(report, Candidacy):
            self._take_candidacy(self._raft.nid, report)
        elif note == KEEP_LEAD:
            self._raft.keep_lead()

    def received(self, nid: str, note: bytes, now: float) -> bool:
        """Record a member's note. Returns False for another subject. Raises ProtocolError."""
        raft, report = self._raft, decode(note)
        if isinstance(report, Candidacy):
            self._take_candidacy(nid, report)
        elif report is not None:
            raft.ready[nid], self._last_contact[nid] = report.is_ready, now
            before = raft.fitness.get(nid, UNREPORTED)
            raft.fitness[nid] = before._replace(applied=report.applied, tick=raft.ticks)
        elif note == KEEP_LEAD:
            raft.keep_lead()
        return report is not None or note == KEEP_LEAD

    def _take_candidacy(self, nid: str, said: Candidacy) -> None:
        before = self._raft.fitness.get(nid, UNREPORTED)
        self._raft.fitness[nid] = before._replace(takes_writes=said.takes_writes)
        self._raft.set_priority(nid, said.priority)

    def forget(self, nid: str) -> None:
        """Drop what a member said before it reconnected, because it may have restarted."""
        self._raft.ready.pop(nid, None)
        self._raft.fitness.pop(nid, None)
        self._last_contact.pop(nid, None)

    def expire(self, now: float) -> None:
        """Mark members as not ready if they have stopped reporting."""
        for nid, last_contact in self._last_contact.items():
            if now - last_contact > FRESH_SECONDS:
                self._raft.ready[nid] = False
