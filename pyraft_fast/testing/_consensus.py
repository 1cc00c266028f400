"""Consensus for a test cluster: one log in memory, and a leader that the test chooses.

An entry is committed as soon as it is appended. Raft itself does not run.
"""

from __future__ import annotations

from random import Random
from typing import Any, Final

from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch, Ready, RoleStatus
from pyraft_fast._ipc.readiness import CANDIDACY_PREFIX, KEEP_LEAD, PREFIX
from pyraft_fast._ipc.system import SEED_BYTES
from pyraft_fast._native import _entry
from pyraft_fast._server.consensus import ConsensusEvents, ConsensusRequest
from pyraft_fast.errors import ClusterDown, MembershipError, RaftException
from pyraft_fast.testing._entries import Checkpoint, RecordedEntries
from pyraft_fast.testing._timeline import Timeline

CLUSTER: Final = 1
PORT: Final = 5010
ENTRY_SECONDS: Final = 0.001  # between two entries
ABOUT_LEADING: Final = (PREFIX, CANDIDACY_PREFIX, KEEP_LEAD)  # notes that only Raft reads


def addr_of(number: int) -> str:
    """The address of a node. Nothing listens on it."""
    return f"127.0.0.1:{PORT + 10 * number}"


class Group:
    """The log and the roles of all nodes. A node's number is its id and its incarnation."""

    def __init__(self, timeline: Timeline, size: int) -> None:
        self.timeline = timeline
        self.numbers = range(1, size + 1)
        self.entries = RecordedEntries()
        self.members: dict[int, InMemoryConsensus] = {}
        self.cut: set[int] = set()
        self._seeds = Random(0)
        self.leader, self.term, self.starts = 1, 0, 1
        voters = [[str(number), addr_of(number), number, "voter"] for number in self.numbers]
        founding = packb([CLUSTER, voters, [], None])
        # No time passes, so that the nodes see themselves as founders and choose the newest level.
        self.entries.add(_entry.KIND_CONFIG, self.term, self.next_time_ms(), 0, founding)

    @property
    def has_majority(self) -> bool:
        """Whether entries can be committed."""
        return 2 * len(self.cut) < len(self.numbers)

    def new_seed(self) -> bytes:
        """Stands in for the operating system, so that a test draws the same numbers each time."""
        return self._seeds.randbytes(SEED_BYTES)

    def next_time_ms(self) -> int:
        """The time of the next entry, which is what the nodes' clocks show."""
        return self.timeline.epoch_ms(ENTRY_SECONDS)

    def append(self, kind: int, *what: Any) -> None:
        """Commit an entry, if there is a majority; see `RecordedEntries.add`."""
        if self.has_majority:
            self.entries.add(kind, self.term, self.next_time_ms(), *what)
            self.timeline.seconds += ENTRY_SECONDS
            self.deliver()

    def deliver(self) -> None:
        """Publish the log on every reachable node, the leader first: the test sees its errors."""
        for number in sorted(self.members.keys() - self.cut, key=self.leader.__ne__):
            self.members[number].catch_up()

    def elect(self, number: int = 0) -> None:
        """Begin a term under this node, or else under the next reachable one."""
        order = [*self.numbers[self.leader :], *self.numbers[: self.leader]]
        self.leader = number or next((at for at in order if at not in self.cut), self.leader)
        self.term += 1
        self.report_roles()
        # The first entry of a term pauses leases, and the second resumes them. Left to the leader,
        # that could wait for a poll, and so until after the test has let hours pass.
        self.append(_entry.KIND_NOOP)
        self.append(_entry.KIND_NOOP)

    def set_cut(self, cut: set[int]) -> None:
        """Disconnect exactly these nodes."""
        had_majority, self.cut = self.has_majority, cut
        if self.has_majority and (self.leader in cut or not had_majority):
            self.elect(0 if self.leader in cut else self.leader)
        else:
            self.report_roles()
            self.deliver()

    def role_of(self, number: int) -> RoleStatus:
        """A node without a majority knows no leader, as a real one does after a moment."""
        if number in self.cut or not self.has_majority:
            return RoleStatus("candidate", self.term, "", "", False)
        role = "leader" if number == self.leader else "follower"
        return RoleStatus(role, self.term, str(self.leader), addr_of(self.leader), True)

    def report_roles(self) -> None:
        """Tell every node its role, and have it send its pending batches again."""
        for number, member in self.members.items():
            member.post(member.events.role, self.role_of(number))
        for member in self.members.values():
            member.post(member.events.resend)


class InMemoryConsensus:
    """One node's side of a group; see `_server.consensus.Consensus`."""

    shortcut = None
    pid = 0

    def __init__(
        self, group: Group, number: int, saved: Checkpoint, loop: object, events: ConsensusEvents
    ) -> None:
        self._group, self._number, self.events = group, number, events
        self._ring: list[bytes] = []
        self._published: int | None = None  # unknown until the node has loaded its snapshot
        self.post = group.timeline.call_soon
        group.members[number] = self
        ready = Ready(CLUSTER, str(number), number, group.starts, saved.path, saved.last)
        self.post(events.ready, ready)

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        self.pass_on(ExecutedBatch(self._number, start, batch, count, 0, payload))
        return False

    def pass_on(self, *batches: BatchToExecute | ExecutedBatch) -> None:
        group = self._group
        for batch in batches:
            if isinstance(batch, BatchToExecute):
                self.post(group.members[group.leader].events.compute, batch)
            elif self._number not in group.cut:
                session = batch.incarnation, batch.start, batch.batch
                group.append(_entry.KIND_COMMANDS, batch.count, batch.payload, session)

    def read(self, context: int, by_lease: bool) -> None:
        index, now_ms = self._group.entries.last, self._group.timeline.epoch_ms()
        self._publish([_entry.seal(_entry.KIND_READ, index, 0, now_ms, 0, 0, context, 0, b"")])

    def applied(self, index: int) -> None:
        self._published = index
        self._group.deliver()

    def catch_up(self) -> None:
        """Publish the entries that this node lacks."""
        entries = self._group.entries
        if self._published is not None and self._published < entries.last:
            self._publish(entries.after(self._published))
            self._published = entries.last

    def _publish(self, records: list[bytes]) -> None:
        self._ring += records
        self.post(self.events.records)

    def take(self, bytes_max: int) -> list[bytes]:
        records, self._ring = self._ring, []
        return records

    def sleep(self) -> bool:
        return not self._ring

    def send_peer_message(self, nid: str, note: bytes) -> None:
        """Notes reach cut nodes too, so that a test can add a handler while some are cut."""
        if note.startswith(ABOUT_LEADING):
            return
        for number, member in self._group.members.items():
            if number != self._number and nid in ("", str(number)):
                self.post(member.events.peer_message, str(self._number), note)

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        try:
            if request.name not in ("status", "transfer"):
                raise MembershipError(
                    "a test cluster keeps its members; choose their number with Cluster(nodes=N)"
                )
            value = self._status() if request.name == "status" else self._transfer(*request.fields)
            self.post(self.events.done, request_id, value, "", "")
        except RaftException as error:
            self.post(self.events.done, request_id, None, error.code, str(error))

    def _transfer(self, nid: str) -> bool:
        group = self._group
        if not group.has_majority:
            raise ClusterDown("there is no leader to hand over")
        if nid and nid not in (str(number) for number in group.numbers if number not in group.cut):
            raise MembershipError(f"node {nid} is not a member that can be reached")
        group.elect(int(nid or 0))
        return True

    def _status(self) -> dict[str, Any]:
        group, now_ms = self._group, self._group.next_time_ms()
        role = group.role_of(self._number)
        return {
            "role": role.role,
            "term": role.term,
            "leader": role.leader_nid,
            "leader_addr": role.leader_addr,
            "commit": self._published or 0,
            "cluster": CLUSTER,
            "last": self._published or 0,
            "stable": self._published or 0,
            "voters": [*map(str, group.numbers)],
            "learners": [],
            "clock_ms": now_ms,
            "steady_ms": now_ms,
            "clock_shift_ms": 0,
            "clock_is_sure": True,
        }

    def _decline(self, *_: object) -> Any:
        """There are no leases, mailbox, files or process, and the log is never shortened."""

    add = is_behind = lease = snapshot_taken = fetch = clock = set_has_waiters = _decline
    release = shutdown = kill = close = _decline
