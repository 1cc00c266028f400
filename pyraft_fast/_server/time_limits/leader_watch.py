"""Replaces a leader whose serving process hangs, since the writes of machines have to pass it.

Raft does not notice that, because the leader's consensus process still sends heartbeats. So each
node watches its own oldest batch of writes:

    0.3 s without progress     it sends the leader PROBE, and a working leader answers ALIVE
    0.9 s without an answer    it tells all nodes DEPOSE, and asks Raft for the leadership
    1.2 s without progress     it resends its batches, in case the leader has dropped them

The second step is a *forced transfer*.

While a write is merely slow, the leader's watchdog sends BUSY, which starts all three counts again.
Timers, leader tasks and eviction need the leader's serving process too. So a follower without a
batch also probes, once the leader no longer reports that it is ready, and takes over after 5 s.

A probe or its answer may be stuck behind megabytes on a slow link, which is not the leader's fault.
So each probe is followed by an empty linearizable read. That uses the same links, but needs only
the leader's consensus process. The time until it returns does not count.

A huge but valid write may keep the GIL for seconds, and would unseat each leader in turn. So every
forced transfer triples the *patience* of all nodes, the factor on the time that they wait for an
answer, until the write gets through. It is back to 1 after a few calm seconds.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.cluster.availability import Availability
from pyraft_fast._server.cluster.events import Events
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast.future import Future

# A sweep is the replica's check for timeouts, every 50 ms. We count those instead of reading a
# clock, so that a pause of this node is not blamed on the leader.
PROBE_SWEEPS: Final = 6
DEPOSE_SWEEPS: Final = 18
RESEND_SWEEPS: Final = 24  # without progress at a leader that replies; doubled each time
UNREADY_SECONDS: Final = 5  # without a reply, in place of `DEPOSE_SWEEPS` if nothing waits
WARY_SECONDS: Final = 5  # without trouble, before the patience is back to normal
PATIENCE_MAX: Final = 81  # times `DEPOSE_SWEEPS`; each forced transfer triples it
PROBE, ALIVE, BUSY, DEPOSE = [packb([*NoteKind.LEADER_WATCH, number]) for number in range(4)]


class LeaderWatch:
    """Watches the leader, and answers the nodes that watch this one.

    `on_busy` is called for each BUSY note. `catch_up` starts an empty linearizable read.
    """

    def __init__(
        self,
        host: Host,
        proposer: Proposer,
        link: Link,
        roles: Roles,
        availability: Availability,
        events: Events,
        on_busy: Callable[[], None],
        catch_up: Callable[[], Future],
    ) -> None:
        self._host = host
        self._proposer = proposer
        self._link = link
        self._roles = roles
        self._availability = availability
        self._events = events
        self._on_busy = on_busy  # another node is computing
        self._catch_up = catch_up
        self._probe_read: Future | None = None  # the read that followed the last probe
        self._watched = (0, 0)  # the term, and the oldest pending batch
        self._silent_sweeps = 0  # since the leader last answered
        self._stuck_sweeps = 0  # since that batch became the oldest, or the leader said BUSY
        self._unready_seconds = 0
        self._resend_at = RESEND_SWEEPS
        self._patience = 1
        self._calm_seconds = 0
        self._asked_term = 0
        self._wary_term = 0
        self.was_leader_busy = False  # a BUSY note came during the last second
        self._is_leader_busy = False  # one has come during this second

    @property
    def is_wary(self) -> bool:
        """Whether there has just been a forced transfer."""
        return self._patience > 1

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        """Watch a leader that is not ready, and lower the patience after enough calm seconds."""
        self.was_leader_busy = self._is_leader_busy
        self._is_leader_busy = False
        self._watch_unready(peers)

        is_silent = self._proposer.oldest_via_leader and self._silent_sweeps > PROBE_SWEEPS
        is_silent = is_silent or self._unready_seconds > 1
        self._calm_seconds = 0 if is_silent else self._calm_seconds + 1
        if self._calm_seconds > WARY_SECONDS:
            self._patience = 1

    def _watch_unready(self, peers: list[dict[str, Any]]) -> None:
        role = self._roles.current
        is_unready = any(peer["nid"] == role.leader_nid and not peer.get("ready") for peer in peers)
        if not (is_unready and role.role == "follower" and self._availability.may_compute()):
            self._unready_seconds = 0
            return
        if not self._has_caught_up():
            return
        self._unready_seconds += 1
        self._probe(role)
        if self._unready_seconds > UNREADY_SECONDS * self._patience:
            self._ask_to_lead(role)

    def _probe(self, role: RoleStatus) -> None:
        if role.leader_nid == self._host.nid and self._availability.may_compute():
            self._silent_sweeps = 0
            return
        self._link.send_note(role.leader_nid, PROBE)
        self._probe_read = self._catch_up()

    def _has_caught_up(self) -> bool:
        """Whether the read behind the last probe has returned. One that failed is repeated."""
        if self._probe_read is None:
            return True
        if not self._probe_read.done():
            return False
        self._probe_read = None if self._probe_read.value is True else self._catch_up()
        return self._probe_read is None

    def _raise_patience(self) -> None:
        """Triple the patience, but once per term: several nodes may ask for one transfer."""
        term = self._roles.current.term
        if term != self._wary_term or not self.is_wary:
            self._patience = min(3 * self._patience, PATIENCE_MAX)
        self._wary_term = term
        self._calm_seconds = 0

    def sweep(self) -> None:
        """Check on this node's batches. Call it regularly while any are pending."""
        role = self._roles.current
        oldest_number = self._proposer.oldest_via_leader
        watched = role.term, oldest_number
        if watched != self._watched or not (oldest_number and role.serving):
            self._watched = watched
            self._silent_sweeps = 0
            self._stuck_sweeps = 0
            self._resend_at = RESEND_SWEEPS
            return
        if not self._has_caught_up():
            return

        self._stuck_sweeps += 1
        if self._stuck_sweeps == self._resend_at:
            self._resend_at *= 2
            self._proposer.resend()

        self._silent_sweeps += 1
        if self._silent_sweeps % PROBE_SWEEPS == 0:
            self._probe(role)
        if self._silent_sweeps >= DEPOSE_SWEEPS * self._patience:
            self._ask_to_lead(role)

    def _ask_to_lead(self, role: RoleStatus) -> None:
        self._silent_sweeps = 0
        self._unready_seconds = 0
        self._raise_patience()
        self._link.send_note("", DEPOSE)
        text = f"node {role.leader_nid} leads but does not run writes; asking it to hand over"
        self._host.log_warn(text)
        self._events.note(text)

        # First we ask for the leadership ourselves. If that has not helped in this term, as when
        # our own queue is full, we let the leader choose any node.
        is_first = role.term != self._asked_term
        self._asked_term = role.term
        self._link.transfer(self._host.nid if role.role == "follower" and is_first else "")

    def receive(self, nid: str, note: bytes) -> None:
        """Handle one of the four notes of another node's watch."""
        if note == PROBE and self._availability.may_compute():  # not while it loads a snapshot
            self._link.send_note(nid, ALIVE)
        elif note == DEPOSE:
            self._raise_patience()
        elif note == BUSY:
            self._silent_sweeps = 0
            self._stuck_sweeps = 0
            self._calm_seconds = 0
            self._unready_seconds = 0
            self._is_leader_busy = True
            self._proposer.pipeline_is_busy()
            self._on_busy()
        elif note == ALIVE and nid == self._roles.current.leader_nid:
            self._silent_sweeps = 0
            self._unready_seconds = 0
