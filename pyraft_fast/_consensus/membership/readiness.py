"""Tracks which other members are ready, so that a leader hands over to one that can serve.

The log alone cannot tell: a node that has just restarted has every entry on disk, and may need
another minute to apply them.
"""

from typing import Final

from pyraft_fast._ipc.notes import FOR_CONSENSUS, NoteKind, kind_of
from pyraft_fast._ipc.readiness import Candidacy, ReadinessReport
from pyraft_fast._raft.fitness import UNREPORTED
from pyraft_fast._raft.raft import Raft

FRESH_SECONDS: Final = 3.0  # members report every second, unless a handler blocks them
# A new link gets our last note of these kinds. A restarted node needs the verdicts before it leads.
REPEATED: Final = frozenset({NoteKind.READINESS, NoteKind.CANDIDACY, NoteKind.VERDICTS})


class PeerReadiness:
    """Keeps the core's `ready` and `fitness` up to date. Members are in them once they report."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._last_contact: dict[str, float] = {}
        self.own_notes: dict[NoteKind, bytes] = {}  # the last of each `REPEATED` kind

    def sent(self, note: bytes) -> None:
        """Record a note of this node if new links need it. Raises ProtocolError."""
        kind = kind_of(note)
        if kind in REPEATED:
            self.own_notes[kind] = note
        if kind is NoteKind.CANDIDACY:
            self._take_candidacy(self._raft.nid, Candidacy.decode(note))
        elif kind is NoteKind.KEEP_LEAD:
            self._raft.keep_lead()

    def received(self, nid: str, note: bytes, now: float) -> bool:
        """Record a member's note. Returns False if it is for serving. Raises ProtocolError."""
        raft, kind = self._raft, kind_of(note)
        if kind not in FOR_CONSENSUS:
            return False
        if kind is NoteKind.CANDIDACY:
            self._take_candidacy(nid, Candidacy.decode(note))
        elif kind is NoteKind.READINESS:
            report = ReadinessReport.decode(note)
            raft.ready[nid], self._last_contact[nid] = report.is_ready, now
            before = raft.fitness.get(nid, UNREPORTED)
            raft.fitness[nid] = before._replace(applied=report.applied, tick=raft.ticks)
        else:
            raft.keep_lead()
        return True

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
