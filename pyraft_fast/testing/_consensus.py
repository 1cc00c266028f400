"""Stands in for Raft in a test cluster: one log in memory, and a leader that the test chooses.

A real node sends batches of writes to its consensus process, and reads the committed entries back
from a ring buffer. `InMemoryConsensus` offers one node the same interface. Behind it, all nodes
share one `Group`, which commits an entry as soon as it is appended.

The only network fault is that nodes are *cut* off. Such a node can append nothing, and gets no
entries until it is back. So logs never diverge, and there is nothing to vote on.

Events reach a node through the timeline, never by a direct call. As with a real consensus process,
a node therefore gets no answer while it is still making the request.

A batch with calls to machines first goes to the leader as a `BatchToExecute`. The leader's pipeline
runs the calls, and passes their results on to the log as an `ExecutedBatch`.
"""

from random import Random
from typing import Any, Final

from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.notes import FOR_CONSENSUS, kind_of
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch, Ready, RoleStatus
from pyraft_fast._ipc.system import SEED_BYTES
from pyraft_fast._native import _entry
from pyraft_fast._server.consensus import ConsensusEvents, ConsensusRequest
from pyraft_fast.errors import ClusterDown, MembershipError, RaftException
from pyraft_fast.testing._entries import Checkpoint, RecordedEntries
from pyraft_fast.testing._timeline import Timeline

CLUSTER: Final = 1  # the cluster's id
PORT: Final = 5010
ENTRY_SECONDS: Final = 0.001  # each entry advances the clock by this much


def addr_of(number: int) -> str:
    """The address of a node. Nothing listens on it."""
    return f"127.0.0.1:{PORT + 10 * number}"


class Group:
    """The log and the roles of all nodes.

    Nodes are numbered from 1. The number serves as a node's id, and also as its incarnation, which
    a real node draws at random when it creates its files, to tell it from earlier nodes of that id.
    """

    def __init__(self, timeline: Timeline, size: int) -> None:
        self.timeline = timeline
        self.numbers = range(1, size + 1)
        self.entries = RecordedEntries()
        self.members: dict[int, InMemoryConsensus] = {}
        self.cut: set[int] = set()
        self._seeds = Random(0)
        self.leader = 1
        self.term = 0
        self.starts = 1  # how often the nodes have been started

        # The first entry lists the members. Unlike `append`, we leave the clock alone, so that
        # the entry is no older than the nodes. They then take the cluster for a new one, which has
        # no earlier release to stay compatible with, and enable all features at once.
        voters = [[str(number), addr_of(number), number, "voter"] for number in self.numbers]

        # The last two fields, for former members and the planned number of voters, stay empty.
        founding = packb([CLUSTER, voters, [], None])
        self.entries.add(_entry.KIND_CONFIG, self.term, self.next_time_ms(), 0, founding)

    @property
    def has_majority(self) -> bool:
        """Whether entries can be committed."""
        return 2 * len(self.cut) < len(self.numbers)

    def new_seed(self) -> bytes:
        """Return a seed for the commands' random numbers, the same in every run of a test."""
        return self._seeds.randbytes(SEED_BYTES)

    def next_time_ms(self) -> int:
        """The time of the next entry, which is what the nodes' clocks show."""
        return self.timeline.epoch_ms(ENTRY_SECONDS)

    def append(self, kind: int, *what: Any) -> None:
        """Commit and deliver an entry, or drop it if there is no majority.

        The further arguments are the count, payload and session of `RecordedEntries.add`.
        """
        if self.has_majority:
            self.entries.add(kind, self.term, self.next_time_ms(), *what)
            self.timeline.seconds += ENTRY_SECONDS
            self.deliver()

    def deliver(self) -> None:
        """Give every reachable node the entries that it lacks.

        The leader comes first, so that a command's first run is the one whose result the test sees.
        """
        reachable = self.members.keys() - self.cut
        for number in sorted(reachable, key=lambda number: number != self.leader):
            self.members[number].catch_up()

    def elect(self, number: int = 0) -> None:
        """Begin a term under this node, or else under the next reachable one."""
        # Try the nodes after the leader first. Numbers start at 1, so leader 2 gives [3, 1, 2].
        order = [*self.numbers[self.leader :], *self.numbers[: self.leader]]
        self.leader = number or next((at for at in order if at not in self.cut), self.leader)
        self.term += 1
        self.report_roles()

        # The items of a machine's `Leases` table expire unless they are renewed, which nobody can
        # do during an election. So the time before a term's second entry does not count towards
        # their expiry. We add two empty entries now. Otherwise a test could let an hour pass next,
        # and find that a lease of a minute has not expired.
        self.append(_entry.KIND_NOOP)
        self.append(_entry.KIND_NOOP)

    def set_cut(self, cut: set[int]) -> None:
        """Disconnect exactly these nodes. A majority that has no leader begins a new term."""
        had_majority = self.has_majority
        self.cut = cut
        if self.has_majority and self.leader in cut:
            self.elect()
        elif self.has_majority and not had_majority:
            self.elect(self.leader)
        else:
            self.report_roles()
            self.deliver()

    def role_of(self, number: int) -> RoleStatus:
        """Return a node's role. Without a majority it knows no leader, like a real node.

        The fields are the role, the term, the leader's id and address, and whether the node serves.
        """
        if number in self.cut or not self.has_majority:
            return RoleStatus("candidate", self.term, "", "", False)
        role = "leader" if number == self.leader else "follower"
        return RoleStatus(role, self.term, str(self.leader), addr_of(self.leader), True)

    def report_roles(self) -> None:
        """Tell every node its role, and have it send its pending batches again."""
        for number, member in self.members.items():
            member.report_role(self.role_of(number))
        for member in self.members.values():
            member.post(member.events.resend)


class InMemoryConsensus:
    """One node's link to the group. It implements the protocol `_server.consensus.Consensus`.

    `saved` is the checkpoint from which the node starts. `events` has the node's callbacks, which
    `post` queues on the timeline. The exchange goes like this:

    1. We post `ready`, with the node's identity and the checkpoint's path and index.
       The node loads the checkpoint, and calls `applied`.
    2. The node sends writes with `propose`, or with `pass_on` if they involve the write pipeline.
    3. We put *records* into the ring, and post `records`. A record is an encoded log entry, or the
       answer to a `read`.
    4. The node calls `take` until `sleep` returns True.
    """

    shortcut = None  # other threads cannot bypass the loop to propose
    pid = 0  # there is no consensus process

    def __init__(
        self, group: Group, number: int, saved: Checkpoint, loop: object, events: ConsensusEvents
    ) -> None:
        self._group = group
        self._number = number
        self.events = events
        self._ring: list[bytes] = []  # records that the node has yet to take

        # The index of the last entry put into the ring; None until the node has loaded its
        # snapshot.
        self._published: int | None = None
        self._role: RoleStatus | None = None  # the last one that was reported
        self.post = group.timeline.call_soon
        group.members[number] = self
        ready = Ready(CLUSTER, str(number), number, group.starts, saved.path, saved.last)
        self.post(events.ready, ready)

    def report_role(self, now: RoleStatus) -> None:
        """Tell the node its role, after the roles that a real node would pass on the way to it.

        The program's callbacks hear of each. A follower that takes over gets `on_candidate`,
        `on_ready` and `on_leader`, and the other nodes get `on_ready` once they know of it.
        """
        before, self._role = self._role, now
        on_the_way = None
        if before is None:
            on_the_way = "follower"  # every node starts as one
        elif before.role == "follower" and now.role == "leader":
            on_the_way = "candidate"
        elif before.role == "leader" and now.role != "leader":
            on_the_way = "follower"
        elif before.role == now.role == "follower" and before.term != now.term:
            on_the_way = "follower"  # of no leader, during the election

        if on_the_way is not None:
            self.post(self.events.role, RoleStatus(on_the_way, now.term, "", "", False))
        self.post(self.events.role, now)

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        """Commit a batch of `count` commands. `start` and `batch` are the numbers of its session.

        A result of True would invite the node to `add` commands to the batch. Ours is always False,
        because the batch is committed or dropped at once.
        """
        # The 0 is the batch's time, which `Group.append` sets.
        self.pass_on(ExecutedBatch(self._number, start, batch, count, 0, payload))
        return False

    def pass_on(self, *batches: BatchToExecute | ExecutedBatch) -> None:
        """Commit batches, or send them to the leader's write pipeline if it has yet to run them.

        An executed batch is dropped if this node is cut or there is no majority. Its sender tries
        again after the event `resend`. A batch for the leader's pipeline is always delivered.
        """
        group = self._group
        for batch in batches:
            if isinstance(batch, BatchToExecute):
                self.post(group.members[group.leader].events.compute, batch)
            elif self._number not in group.cut:
                session = batch.incarnation, batch.start, batch.batch
                group.append(_entry.KIND_COMMANDS, batch.count, batch.payload, session)

    def read(self, context: int, by_lease: bool) -> None:
        """Tell the node which index a linearizable read must wait for: the end of the log.

        The answer is a record in the ring, but not in the log. It has the id of the request,
        `context`, in place of a batch number. `by_lease` would save a round trip, and none is
        needed here.
        """
        index = self._group.entries.last
        now_ms = self._group.timeline.epoch_ms()

        # The fields are: kind, index, term, time, the session's three numbers, count and payload.
        self._publish([_entry.seal(_entry.KIND_READ, index, 0, now_ms, 0, 0, context, 0, b"")])

    def applied(self, index: int) -> None:
        """Begin to deliver entries, now that the node has loaded its state up to `index`."""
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
        """Hand the node all records in the ring, whatever their size."""
        records = self._ring
        self._ring = []
        return records

    def sleep(self) -> bool:
        """Return whether the node may go idle, because it has taken all records."""
        return not self._ring

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        """Send a message to node `nid`, or to all others if that is "".

        Nodes agree on new handlers through these messages. They reach cut nodes too, so that a test
        can add a handler while some are cut.
        """
        if kind_of(note) in FOR_CONSENSUS:  # only Raft reads which node is fit to lead
            return
        for number, member in self._group.members.items():
            if number != self._number and nid in ("", str(number)):
                self.post(member.events.note, str(self._number), note)

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        """Report the status or transfer the leadership. Changes of membership are refused.

        The event `done` carries the result, and then an error's code and text, or "" for both.
        """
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
        """Make node `nid` the leader, or the next reachable node if that is ""."""
        group = self._group
        if not group.has_majority:
            raise ClusterDown("there is no leader to hand over")
        if nid and nid not in (str(number) for number in group.numbers if number not in group.cut):
            raise MembershipError(f"node {nid} is not a member that can be reached")
        group.elect(int(nid or 0))
        return True

    def _status(self) -> dict[str, Any]:
        """Imitate the report of a consensus process with a synced log and a correct clock."""
        group = self._group
        now_ms = self._group.next_time_ms()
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

    def _do_nothing(self, *_: object) -> Any:
        """Do nothing, for the methods about read leases, shared memory, files and the process."""

    add = is_behind = lease = snapshot_taken = fetch = clock = set_has_waiters = _do_nothing
    rename_log = release = shutdown = kill = close = _do_nothing
