"""Finds the node that should run a batch while the members have different classes for a machine.

Normally the leader runs all writes of machines. Suppose a new release of the program adds the field
`paid` to `Order`, and the leader still has the old class. It cannot know whether a write should
keep `paid` or reset it. So the pipeline hands that batch to a node that has the new class, and asks
this module which one.

To find out, members whose classes differ send each other an *outline*, which lists their fields and
writes. They do so every second, and at once after a change. `PeerReleases` compares the outlines
(`machines._versions.serving.outlines`). A cluster with one release sends none.
"""

from collections.abc import Callable, Sequence
from typing import Final

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._commands.upgrades import NodeOffers, PeerReleases
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import unpackb
from pyraft_fast._server.upgrades.peers import UNREPORTED, PeerPrograms
from pyraft_fast._store.agreement import unpinned

SHUNNED_SECONDS: Final = 3.0  # for which a node gets no batch after it has left one undone


class Rollout:
    """The other releases among the members. Loop thread only."""

    def __init__(
        self,
        releases: PeerReleases,
        peers: PeerPrograms,
        time: Callable[[], float],
        send_note: Callable[[str, bytes], None],
        warn: Callable[[str], None],
    ) -> None:
        self._releases = releases
        self._peers = peers
        self._time = time
        self._send_note = send_note
        self._warn = warn
        # By node with other classes: whether it can run a batch now.
        self.others: dict[str, bool] = {}
        self._shunned_until: dict[str, float] = {}
        self._sent: dict[str, bytes] = {}  # the last note for each node
        self._received: dict[str, bytes] = {}
        self._delegated: set[str] = set()  # the commands that have met unknown fields here

    # Notes

    def share(self, machines: NodeOffers, is_current: bool, again: bool = False) -> None:
        """Send our outline to the members whose classes differ from `machines`, which are ours.

        `is_current` tells them whether this node has caught up, and so could run a batch. A member
        that has been sent the same note before gets it only with `again`.
        """
        differing = []
        for nid in self._peers.members:
            program = self._peers.program_of(nid)
            if program is not UNREPORTED and program.machines != machines:
                differing.append(nid)
        for nid in (self.others.keys() | self._sent.keys()).difference(differing):
            self.forget(nid)
        if not (differing and machines):
            return

        note = packb([*NoteKind.OUTLINE, [is_current, self._releases.own()]])
        if len(note) > NOTE_BYTES_MAX:
            self._warn(
                "this program has more types than nodes can list to each other, so during the "
                "rollout older code may run writes on items with newer fields"
            )
            return
        for nid in differing:
            if again or self._sent.get(nid) != note:
                self._sent[nid] = note
                self._send_note(nid, note)

    def receive(self, nid: str, note: bytes) -> None:
        """Take another node's outline. Raises ProtocolError."""
        fields = convert(unpackb(note)[2:3], tuple[tuple[bool, bytes]], "a note on a release")
        is_current, outline = fields[0]
        if note != self._received.get(nid):
            self._releases.learn(nid, outline)
            self._received[nid] = note
            self._sent.pop(nid, None)  # it may have just started, and lack our outline
        self.others[nid] = is_current and self._time() >= self._shunned_until.get(nid, 0.0)

    def forget(self, nid: str) -> None:
        """Drop what is known of a node that has left, or has another program."""
        self._releases.forget(nid)
        for by_node in (self.others, self._shunned_until, self._sent, self._received):
            by_node.pop(nid, None)
        if not self.others:
            self._delegated.clear()

    # For the leader's write pipeline. `names` has the command of each call in a batch, and `code`
    # is a checksum of their signatures on the sending node, which shows that node's release.

    def is_newer_here(self, names: Sequence[str], code: int) -> bool:
        """Whether this node has added fields to the sender's classes, and can run all the calls."""
        return self._releases.is_newer_here(names, code)

    def newer_node(self, names: Sequence[str], code: int) -> str:
        """A running node that has added fields and can run the batch, or ""."""
        running = [nid for nid, can_compute in self.others.items() if can_compute]
        return self._releases.newer_node(names, code, running)

    def note_unknown(self, name: str) -> None:
        """Record that a call has read an item with fields that this node's class lacks.

        Later calls of that command go straight to a newer node, without a first run here. Running
        them twice would bias random choices. If a raffle is run again whenever its winner has a
        newer record, such a player has to win twice.
        """
        self._delegated.add(unpinned(name.lower()))  # "orders.add@2" counts as "orders.add"

    def has_met_unknown(self, names: Sequence[str]) -> bool:
        """Whether `note_unknown` has recorded any of these commands during this rollout."""
        return any(unpinned(name.lower()) in self._delegated for name in names)

    def shun(self, nid: str) -> None:
        """Stop using a node that left a batch undone, until it reports after SHUNNED_SECONDS."""
        if nid in self.others:
            self.others[nid] = False
            self._shunned_until[nid] = self._time() + SHUNNED_SECONDS
