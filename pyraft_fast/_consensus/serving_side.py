"""Takes in the batches of the serving process, and carries its notes.

A batch keeps growing in the mailbox until it is taken. The driver takes it as late as possible, so
that the cost per batch is spread over more commands.

Notes travel between the members' serving processes, outside of Raft. Apart from those that
`membership.readiness` reads, they are opaque bytes to this process. They use the existing links,
never block, and are dropped if a link is down.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.membership.readiness import PeerReadiness
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.transport.frames import FrameType, NoteHeader
from pyraft_fast._consensus.transport.proposals import Proposal, new_proposal
from pyraft_fast._ipc.notes import REPORT_PREFIX
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._wire import Frame, encode_frame

_NOTE: Final = int(FrameType.NOTE)


class BatchIntake:
    """Proposes the batches in the mailbox on behalf of `incarnation`."""

    def __init__(
        self, mailbox: Mailbox, incarnation: int, propose: Callable[[Proposal], None]
    ) -> None:
        self._mailbox = mailbox
        self._incarnation = incarnation
        self._propose = propose

    def take(self) -> None:
        """Propose batches until the mailbox is empty."""
        mailbox = self._mailbox
        while (payload := mailbox.take()) is not None:
            self._offer(mailbox.start, mailbox.number, mailbox.count, payload)

    def propose(self, start: int, number: int, count: int, payload: bytes) -> None:
        """Propose a batch from the pipe, after any older ones in the mailbox."""
        self.take()
        self._offer(start, number, count, payload)

    def pass_on(self, proposal: Proposal) -> None:
        """The same for a batch of any node, on its way to or from the write pipeline."""
        self.take()
        self._propose(proposal)

    def _offer(self, start: int, number: int, count: int, payload: bytes) -> None:
        self._propose(new_proposal(self._incarnation, start, number, count, payload))


class NoteRelay:
    """Passes notes between the serving process and the links.

    A note may say that clients wait until both of its nodes have applied entry `awaited`. The
    entries up to that one are then committed and published without the usual delays.
    """

    def __init__(self, parts: MemberParts, readiness: PeerReadiness) -> None:
        self._raft = parts.raft
        self._links = parts.links
        self._publisher = parts.publisher
        self._mailbox = parts.mailbox
        self._serving = parts.serving
        self._wake_serving = parts.wake_serving
        self._readiness = readiness

    def take(self) -> None:
        """Send the reports of digests that are in the mailbox."""
        while (report := self._mailbox.take_outgoing()) is not None:
            self._send(report[0], report[1], report[2])

    def send(self, nid: str, note: bytes, awaited: int = 0) -> None:
        """Send a note to member `nid`, or to all if "", after any older ones in the mailbox."""
        self.take()
        self._readiness.sent(note)
        self._send(nid, note, awaited)

    def link_up(self, nid: str) -> None:
        """Repeat the notes that every member must have."""
        for note in self._readiness.own_notes.values():
            self._send(nid, note, 0)

    def _send(self, nid: str, note: bytes, awaited: int) -> None:
        if len(note) > NOTE_BYTES_MAX:
            return
        header = {"note": note, "awaited": awaited} if awaited else {"note": note}
        frame = [encode_frame(_NOTE, header)]
        for member in self._raft.log.membership.members:  # there is no link to this node itself
            if nid in ("", member.nid):
                self._links.send(member.nid, frame)
        if awaited:
            self._raft.hasten(nid, awaited)
            self._publisher.expect(awaited)

    def arrived(self, nid: str, frame: Frame, now: float) -> bool:
        """Deliver a member's note. Returns whether a turn is needed. Raises ProtocolError."""
        head = convert(frame.header, NoteHeader, "a note")
        note = head.note
        if note.startswith(REPORT_PREFIX) and self._mailbox.put_incoming(nid, note):
            self._wake_serving()
        elif not self._readiness.received(nid, note, now):
            self._serving.note(nid, note)

        if not head.awaited:
            return False
        self._publisher.hasten(head.awaited)
        # Of more than three voters, the sender has asked other followers too.
        self._raft.hasten("" if len(self._raft.voting_peers) > 2 else nid, head.awaited)
        return True
