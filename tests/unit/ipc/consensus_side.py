"""The parts of the consensus process that face the serving process: pipe, driver and publisher.

`Chief` is the product's Driver over a fake core. The test tells that core what happens in the
cluster: who leads, what is committed and which snapshots arrive. The disk is only a list of files.
"""

import os
import socket
from collections import deque
from collections.abc import Sequence
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any

from pyraft_fast._base.limits import PEER_FRAME_BYTES_MAX
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.membership.readiness import PeerReadiness
from pyraft_fast._consensus.node import ConsensusNode
from pyraft_fast._consensus.parent import ParentPipe
from pyraft_fast._consensus.publisher import LAZY_SECONDS, Publisher
from pyraft_fast._consensus.resend import Resender
from pyraft_fast._consensus.serving_side import BatchIntake
from pyraft_fast._consensus.snapshots.keeper import SnapshotKeeper
from pyraft_fast._consensus.snapshots.log_export import LogExport
from pyraft_fast._consensus.snapshots.newest import NewestSnapshot
from pyraft_fast._consensus.system import OS
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast._consensus.transport.proposals import Proposal, decode_forward, new_proposal
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._consensus.transport.snapshots import SnapshotFile, SnapshotOffer
from pyraft_fast._ipc import pipe
from pyraft_fast._ipc.ring import clear, make_wakeup, wake
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._ring import Ring
from pyraft_fast._native._wire import FrameReader
from pyraft_fast._raft.loans import Borrower
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.work import RaftWork, SoftState, no_work, read_state
from tests.sim.loop import HandLoop
from tests.unit.ipc.played import OWN, RING_SIZES, SLOT_SIZES, Cluster, Committed, Files, idle

ME, PEER = "1", "2"
MEMBERS = Membership(7)
SEND_BYTES = 4608  # the smallest possible socket buffer


class Log:
    """The part of the history that this node has, and how much of it it knows to be committed."""

    def __init__(self, rng: Random, cluster: Cluster, first: int, last: int, commit: int) -> None:
        self.rng = rng
        self.cluster = cluster
        self.first, self.last, self.commit = first, last, commit

    @property
    def stable(self) -> int:
        return self.last

    def term(self, index: int) -> int:
        if not max(self.first - 1, 1) <= index <= self.last:
            return -1
        return self.cluster.history[index - 1].term

    def membership_at(self, _: int) -> Membership:
        return MEMBERS

    def read(self, lo: int, hi: int, _: int) -> Sequence[Committed]:
        if not self.first <= lo <= self.last:
            return []
        count = self.rng.choice((1, 2, 50))
        return self.cluster.history[lo - 1 : min(hi - 1, lo - 1 + count, self.last)]


class Rules:
    """Stands in for Raft, and reports what the test says has happened."""

    def __init__(self, log: Log) -> None:
        self.nid, self.log = ME, log
        self.leader, self.accepts, self.election = "", False, 0
        self.membership: Any = SimpleNamespace(
            is_complete=True, get=lambda nid: None, voters=[SimpleNamespace(nid="1")]
        )
        self.progress: dict[str, Any] = {}
        self.clock_ms = self.steady_ms = 0
        self.proposed: list[Proposal] = []  # proposed by this node as leader, not yet committed
        self.reads: list[int] = []
        self.answered: set[int] = set()
        self.work = no_work(0)
        self.unreachable = self.set_priority = idle
        self.fitness: dict[str, Any] = {}
        self.borrower = Borrower(1)  # it never gets a loan

    @property
    def is_leader(self) -> bool:
        return self.leader == ME

    def take(self) -> RaftWork:
        work, self.work = self.work, no_work(0)
        work.commit = self.log.commit
        return work

    def changed(self) -> None:
        """Report a change of the leader, or of whether it accepts batches."""
        role = "leader" if self.is_leader else "follower" if self.leader else "candidate"
        accepts = self.is_leader and self.accepts
        self.work.role_change = SoftState(role, self.election, self.leader, accepts)

    def propose(
        self, kind: int, payload: bytes, count: int, origin: int, start: int, batch: int, _: int
    ) -> bool:
        if not (self.is_leader and self.accepts):
            return False
        self.proposed.append(new_proposal(origin, start, batch, count, payload))
        return True

    def read(self, context: int, by_lease: bool) -> None:
        self.reads.append(context)

    def compact(self, index: int) -> None:
        self.log.first = max(self.log.first, min(index, self.log.commit) + 1)

    def step(self, message: Any) -> None:
        """Install a snapshot, as `_raft.follower.install_snapshot` does."""
        log, index = self.log, message.index
        if self.is_leader or index <= log.commit:
            return
        if log.term(index) != message.log_term:
            log.first, log.last = index + 1, index
        log.commit = index


class Links:
    """The link to the other node."""

    def __init__(self) -> None:
        self.is_there = False
        self.sent: deque[Proposal] = deque()

    def send(self, nid: str, parts: Sequence[bytes]) -> bool:
        assert nid == PEER
        if self.is_there:
            reader = FrameReader(PEER_FRAME_BYTES_MAX)
            reader.feed(b"".join(parts))
            self.sent.append(decode_forward(next(reader)))
        return self.is_there

    def is_up(self, nid: str) -> bool:
        return self.is_there

    def queued_bytes(self, nid: str) -> int:
        return 0


class Keeper(SnapshotKeeper):
    """The keeper of a node's snapshots, without transfers. `quiet` plays the other parts."""

    def __init__(self, process: Process, rules: Any, links: Any, quiet: Any, wake: Any) -> None:
        self._raft, self._links, self._wake, self._log = rules, links, wake, idle
        self._publisher, self._newest = process.publisher, process.newest_snapshot
        self._wal = self._writer = self._history = self._sender = self._receiver = quiet
        self.fetcher = self.disk_space = quiet
        self.log_export = LogExport(rules.log, process.loop.time)


class Chief(Driver):
    """The driver of a running node."""

    def __init__(self, process: Process, log: Log, snapshot: SnapshotFile | None) -> None:
        quiet: Any = SimpleNamespace(
            asked=idle,
            show=idle,
            turn=idle,
            take=idle,
            submit=idle,
            is_gathering=False,
            want=idle,
            log=idle,
            link_up=idle,
            link_down=idle,
            catching_up=dict,
            indexes=list,
            callers=dict,
            snapshot_taken=idle,
            now=lambda: 0,
            serve=idle,
            arrived=idle,
            slept=0,
            listen=idle,
            compact=idle,
            snapshots_kept=2,
            files=None,
            tail_bytes=0,
            tail_bytes_max=0,
            prune=process.files.prune,
            begin_of_last=lambda _, index: self._tail(index),
        )
        self.rng = process.rng
        rules: Any = Rules(log)
        links: Any = Links()
        loop: Any = process.loop
        self.rules: Rules = rules
        self.peer: Links = links
        self._loop = loop
        self._me = process.node.identity
        self._poller: Any = SimpleNamespace(
            call_soon=loop.call_soon, time=loop.time, steady_ms=lambda: 0
        )
        self._turn_callback = self._turn
        self._host = self.disk = self._server = quiet
        self._notice = self._notes = self._ticks = self.clock = self._silence = quiet
        self.callers = {}
        self._serving = process.parent
        self.publisher = process.publisher
        self.raft = rules
        self._links = links
        if snapshot is not None:
            process.newest_snapshot.replace(snapshot)
        self.snapshots = Keeper(process, rules, links, quiet, self.wake)
        self._mailbox = process.mailbox_taken
        self.readiness = PeerReadiness(rules)
        self.intake = BatchIntake(process.mailbox_taken, self._me.incarnation, self.propose)
        self._turn_due = self._is_refused = self._is_removal_unreported = False
        self._soft = self._reported = None
        self._waiters = []
        self._resender = Resender(rules, links, process.parent, loop)
        self.offered: dict[tuple[int, int], bytes] = {}
        self.newest = 0  # the newest batch number
        self.may_miss = process.node.dropped  # batches arrived before there was a driver
        self.wake()

    def _tail(self, index: int) -> int:
        return self.rng.randint(self.rules.log.first, index + 1)

    def _are_links_stale(self) -> bool:
        return False

    def propose(self, proposal: Proposal) -> None:
        """Check that batches arrive in order, and that a resent batch is unchanged."""
        key = proposal.start, proposal.batch
        assert self.offered.setdefault(key, proposal.payload) == proposal.payload
        assert proposal.batch <= self.newest + 1 or self.may_miss
        self.newest = max(self.newest, proposal.batch)
        super().propose(proposal)

    # What happens in the cluster

    def commit_proposed(self, count: int, batches: Any) -> None:
        """Commit the first `count` of `batches`."""
        for _ in range(min(count, len(batches))):
            each = batches.popleft() if isinstance(batches, deque) else batches.pop(0)
            self.rules.log.cluster.commit(
                each.incarnation, each.start, each.batch, each.count, each.payload
            )
        if self.rules.is_leader:
            self.rules.log.last = self.rules.log.cluster.last

    def elect(self, leader: str, accepts: bool) -> None:
        """Start a new term. A prefix of the batches in flight is committed, and the rest is
        lost."""
        rules = self.rules
        for batches in (rules.proposed, self.peer.sent):
            self.commit_proposed(self.rng.randint(0, len(batches)), batches)
            batches.clear()
        rules.leader, rules.accepts = leader, accepts
        rules.election += 1
        if rules.is_leader:
            rules.log.last = rules.log.cluster.last
        rules.changed()
        self.wake()

    def open_up(self, accepts: bool) -> None:
        """Set whether this node, as leader, accepts batches."""
        if self.rules.is_leader and self.rules.accepts != accepts:
            self.rules.accepts = accepts
            self.rules.changed()
            self.wake()

    def link(self, is_there: bool) -> None:
        """Open the link, or break it partway through what was sent."""
        if is_there == self.peer.is_there:
            return
        self.peer.is_there = is_there
        if is_there:
            self.link_up(PEER)
        else:
            self.commit_proposed(self.rng.randint(0, len(self.peer.sent)), self.peer.sent)
            self.peer.sent.clear()
            self.link_down(PEER)

    def peer_takes(self, count: int, may_refuse: bool) -> None:
        """Deliver batches to the remote leader, which may have no room for one."""
        for _ in range(min(count, len(self.peer.sent))):
            if may_refuse and self.rng.random() < 0.1:
                self.peer.sent.popleft()
                caller = Caller(PEER, "", 2)
                refusal: Any = SimpleNamespace(type=FrameType.FORWARD_REFUSED)
                self.peer_frame(caller, refusal)
            else:
                self.commit_proposed(1, self.peer.sent)

    def hear_commit(self, index: int) -> None:
        """Tell the node that everything up to `index` is committed, and give it those entries."""
        log = self.rules.log
        log.last = max(log.last, index)
        log.commit = max(log.commit, index)
        self.wake()

    def answer_reads(self, may_fail: bool) -> None:
        """Finish the rounds of all waiting reads."""
        rules = self.rules
        reads, rules.reads = rules.reads, []
        rules.answered.update(reads)
        for context in reads:
            if may_fail and self.rng.random() < 0.2:
                rules.work.failed_reads = [*rules.work.failed_reads, context]
            else:
                state = read_state(context, rules.log.cluster.last, 0)
                rules.work.reads = [*rules.work.reads, state]
        self.wake()

    def receive_snapshot(self, index: int, files: Files) -> None:
        """Receive a complete snapshot from another node, whether or not it is needed."""
        while files.pruned():
            pass  # earlier prunes run first on the same thread
        term = self.rules.log.cluster.history[index - 1].term
        offer = SnapshotOffer(index, term, 0, 1, MEMBERS.encode())
        self.snapshots._received(PEER, offer, files.add(index))


class Half(ConsensusNode):
    """The node, as the pipe sees it."""

    def __init__(self, parent: Any, publisher: Publisher) -> None:
        self._driver: Any = None
        self._publisher = publisher
        self._parent = parent
        self._applied = None
        self._control = self._call_watch = None
        self.identity = Identity(7, ME, "", OWN)
        self._settings: Any = SimpleNamespace(nid=ME, folder="/nowhere")
        self._system = OS
        self._poller: Any = SimpleNamespace(add_wakeup=idle)  # `Process` reads the wakeup itself
        self._wakeup = -1
        self.dropped = False

    def handle(self, message: pipe.ToConsensus) -> None:
        self.dropped |= isinstance(message, pipe.Propose) and self._driver is None
        super().handle(message)


class Pipe(ParentPipe):
    """This process's end of the pipe. A fatal error fails the test."""

    def fatal(self, error: BaseException) -> None:
        raise AssertionError(f"the node stops: {error}") from error


class Process:
    """One run of the consensus process. It also stands in for what `start_child` returns."""

    pid = 1

    def __init__(self, rng: Random, cluster: Cluster, files: Files, kept: Log, start: int) -> None:
        self.rng = rng
        self.cluster = cluster
        self.files = files
        self.kept = kept
        self.start = start
        self.loop = HandLoop()
        self.is_alive = True
        self.to_serving, self.to_consensus = self._wakeups = [make_wakeup(), make_wakeup()]
        self.ring = Ring.create(rng.choice(RING_SIZES))
        self.own_ring = Ring.attach(self.ring.fd)
        self.given_mailbox = Mailbox.create(rng.choice(SLOT_SIZES))
        self.mailbox_taken = Mailbox.attach(self.given_mailbox.fd)
        self.pipe, self.link = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
        for end in (self.pipe, self.link):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BYTES)
            end.setblocking(False)
        self.out = bytearray()
        transport: Any = SimpleNamespace(write=self._write, get_write_buffer_size=self._unsent)
        self.parent = Pipe(lambda _: self.node, idle, str, self.own_ring.add_received)
        self.parent.connection_made(transport)
        later = partial(self.loop.call_later, LAZY_SECONDS, lambda: self.publisher.wake_late())
        self.newest_snapshot = NewestSnapshot(idle)
        self.publisher = Publisher(
            self.own_ring,
            lambda: wake(self.to_serving),
            later if rng.random() < 0.8 else None,
            lambda: self.newest_snapshot.place,
        )
        self.node = Half(self.parent, self.publisher)
        self.chief: Chief | None = None
        self.is_joining = start == 1 and rng.random() < 0.5
        self.loop.add_reader(self.to_consensus, self._wakeup)
        self.loop.add_reader(self.link.fileno(), self._readable)
        if self.is_joining:
            self.loop.call_soon(self.node._report_ready, 0, OWN, start, None)

    @property
    def mailbox(self) -> Any:
        """The serving process's half of the mailbox. The driver has the other half."""
        return self.given_mailbox

    def run(self) -> None:
        """Finish reading the files, which makes the node a running member."""
        if self.chief is None and self.is_alive and self.parent._served is not None:
            path, index = self.files.newest()
            found = SnapshotFile(path, index, 1, 0, MEMBERS.encode()) if index else None
            if not self.is_joining:
                self.node._report_ready(7, OWN, self.start, found)
            self.chief = Chief(self, self.kept, found)
            self.node._drive(self.chief)
            if self.node._applied is not None:
                self.publisher.begin(self.node._applied, OWN)

    def step(self) -> bool:
        """Run one callback, timer or descriptor."""
        if not self.is_alive:
            return False
        if self.rng.random() < 0.1 and self.loop.fire(self.rng):
            return True
        if self.rng.random() < 0.5:
            return self.loop.step() or self.loop.poll(self.rng)
        return self.loop.poll(self.rng) or self.loop.step()

    def _wakeup(self) -> None:
        clear(self.to_consensus)
        if self.chief is not None:
            self.chief.wake()

    def _readable(self) -> None:
        room = self.parent.get_buffer(-1)
        count = self.link.recv_into(room[: self.rng.choice((1, 7, 100, 5000, 100000))])
        assert count, "the serving process lives"
        self.parent.buffer_updated(count)

    def _unsent(self) -> int:
        return len(self.out)

    def _write(self, data: bytes) -> None:
        self.out += data
        self.loop.add_writer(self.link.fileno(), self._writable)

    def _writable(self) -> None:
        sent = self.link.send(self.out[: self.rng.choice((1, 20, 5000))])
        del self.out[:sent]
        if not self.out:
            self.loop.remove_writer(self.link.fileno())

    # The interface that the serving side uses

    def wait(self, _: float) -> int:
        return 0

    def poll(self) -> int:
        return -9

    def how(self) -> str:
        return "killed"

    def kill(self) -> None:
        """End the process, between any two steps."""
        if self.is_alive:
            self.is_alive = False
            self.link.close()
            self.own_ring.close()
            self.mailbox_taken.close()

    def close(self) -> None:
        self.kill()
        self.pipe.close()
        self.ring.close()
        self.given_mailbox.close()
        while self._wakeups:
            os.close(self._wakeups.pop())
