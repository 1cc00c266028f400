"""The lifecycle of a node's consensus: join or create a cluster, then run as a member.

The node reads its files, looks for a cluster if it has none (answering only probes), runs, and
shuts down. The serving process may send messages at any time. Batches that arrive before there is a
cluster are dropped, and requested again later with RESEND.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.call_watch import CallWatch
from pyraft_fast._consensus.clock import ClusterClock
from pyraft_fast._consensus.driver import Driver, DriverParts
from pyraft_fast._consensus.event_loop import poller_of
from pyraft_fast._consensus.log import recovery
from pyraft_fast._consensus.log.file_watch import FileWatch
from pyraft_fast._consensus.log.writer import ALWAYS, CallJob, LogWriter
from pyraft_fast._consensus.membership.announcer import announce
from pyraft_fast._consensus.membership.control import Control
from pyraft_fast._consensus.membership.join import Bootstrap, Joiner, ProbeReply
from pyraft_fast._consensus.membership.replacer import replace_silent
from pyraft_fast._consensus.membership.rollback_detector import number_of_start
from pyraft_fast._consensus.promise_file import PromiseFile
from pyraft_fast._consensus.publisher import LAZY_SECONDS, Publisher, SnapshotPlace
from pyraft_fast._consensus.serving_side import ServingSide
from pyraft_fast._consensus.status import status_of
from pyraft_fast._consensus.system import ConsensusSystem
from pyraft_fast._consensus.tasks import spawn
from pyraft_fast._consensus.ticker import TICK_MS
from pyraft_fast._consensus.transport.digests import send_note
from pyraft_fast._consensus.transport.frames import INCARNATION_MAX, Invitation
from pyraft_fast._consensus.transport.handshake import Principal, make_authenticator
from pyraft_fast._consensus.transport.identity import (
    ENDLESS,
    REFUSED_OLD,
    REFUSED_TWICE,
    Hello,
    Identity,
    Refusal,
    StartInfo,
    judge_hello,
)
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._consensus.transport.proposals import Proposal
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._consensus.transport.server import PeerServer
from pyraft_fast._consensus.transport.snapshots import SnapshotFile
from pyraft_fast._limits import ELECTION_TIMEOUT_MS_MAX
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._ring import Ring
from pyraft_fast._native._wire import Frame
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.transfer import is_unready
from pyraft_fast._raft.work import RaftConfig, Role
from pyraft_fast._serialization import convert
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import HeldLock
from pyraft_fast.errors import (
    ClusterDown,
    MembershipError,
    RaftException,
    StartError,
    TryAgain,
)

HANDOVER_SECONDS_MAX: Final = 0.9
DISK_STOP_SECONDS_MAX: Final = 0.25
LAST_CHECK_SECONDS_MAX: Final = 1.0  # for writing back log files that were removed just now


class Parent(ServingSide, Protocol):
    """What the node tells the serving process."""

    def ready(self, info: dict[str, object]) -> None:
        """Report the node's identity and snapshot. The serving process replies with APPLIED."""
        ...

    def done(self, request_id: int, value: object, code: str, text: str) -> None:
        """Answer a request. `code` is "" on success."""
        ...

    def log(self, level: int, text: str) -> None:
        """Log a message."""
        ...

    def digests(self, nid: str, note: bytes) -> None:
        """Deliver a note from the divergence guard of member `nid`."""
        ...

    def fatal(self, error: BaseException) -> None:
        """Report a fatal error and exit."""
        ...


class ConsensusNode:
    """The consensus side of one node. It is the host of its links (`PeerHost`)."""

    def __init__(
        self, settings: Settings, parent: Parent, ring: Ring, mailbox: Mailbox,
        wake_serving: Callable[[], None], system: ConsensusSystem, wakeup: int,
        lock: HeldLock | None = None,
    ) -> None:  # fmt: skip
        self._settings = settings
        self._lock = lock
        self._watch: FileWatch | None = None
        self._call_watch: CallWatch | None = None
        self._parent = parent
        self._system = system
        self._rng = system.new_rng()
        self._mailbox = mailbox
        self._identity = Identity(0, settings.nid, settings.addr, 0)
        self._wakeup = wakeup  # signalled when the mailbox has a batch or the ring has room
        self._poller = poller_of(system)
        # With commit_at_once, answers wait for followers to apply entries, so never delay them.
        later = None if settings.commit_at_once else self._wake_later
        self._publisher = Publisher(ring, wake_serving, later, self._snapshot_place)
        self._lazy_timer = self._poller.timer(self._publisher.wake_late)
        self._applied: int | None = None
        self._driver: Driver | None = None
        self._joiner: Joiner | None = None
        self._disk: LogWriter | None = None
        self._recovered: recovery.RecoveredState | None = None
        self._pool = system.make_pool(1, thread_name_prefix="snapshots")
        self.auth = make_authenticator(
            settings, lambda: Principal(self._identity.cluster, self._identity.nid), self.log
        )
        self._control = Control(self)
        self.server = PeerServer(self)
        self.links = PeerLinks(self, self._rng)
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_ending = False

    def _wake_later(self) -> None:
        self._lazy_timer.set(self._poller.time() + LAZY_SECONDS)

    def _snapshot_place(self) -> SnapshotPlace:
        return SnapshotPlace("", 0, 0) if self._driver is None else self._driver.snapshot_place()

    # Start

    def begin(self) -> None:
        """Start working; errors end in `Parent.fatal`."""
        self._spawn(self._start())

    async def _start(self) -> None:
        settings, disk = self._settings, self._system.disk
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(None, recovery.discard_blank_log, settings, disk)
        found = await loop.run_in_executor(None, recovery.scan_folder, settings, disk)
        if found.log is None:
            await self._find_cluster(found)
            found = await loop.run_in_executor(None, recovery.scan_folder, settings, disk)
        start = number_of_start(self._system.wall_ms(), self._rng)
        recovered = await loop.run_in_executor(
            None, recovery.open_log, settings, disk, found, start
        )
        promises = await loop.run_in_executor(
            None, PromiseFile, settings.folder, settings.nid, recovered.identity.cluster,
            settings.election_ms[0], disk,
        )  # fmt: skip
        self._run(recovered, promises)
        if self._driver is not None:
            self._spawn(promises.lower())
            self._watch = FileWatch(
                self._driver, recovered.wal, settings.folder, settings.nid, self._lock
            )
            self._spawn(self._watch.run())
            if settings.replace_after_seconds:
                seconds = settings.replace_after_seconds
                self._spawn(replace_silent(self._driver.raft, self, seconds))
            await announce(self._driver, self._control, self)

    async def _find_cluster(self, found: recovery.FolderContents) -> None:
        settings, system = self._settings, self._system
        incarnation = self._rng.randint(1, INCARNATION_MAX)
        cluster = self._rng.getrandbits(64) | 1
        self._identity = self._identity._replace(incarnation=incarnation)
        loop = asyncio.get_running_loop()
        found_cluster = partial(
            recovery.found_cluster, settings, system, found, cluster, incarnation
        )
        data = ", with the data of its backup" if settings.backup else ""
        lost = await loop.run_in_executor(None, recovery.lost_log, settings, system.disk)
        if self._lock is not None and not self._lock.is_in_place:  # this process was restarted
            raise StartError(f"the files in {settings.folder} were removed while the node ran")
        if not settings.others:
            if lost:
                raise recovery.refuse_founding(lost)
            if settings.observer:
                raise StartError(
                    "a node without a vote cannot found a cluster: name a member of one with -e"
                )
            self.log(logging.INFO, f"founding cluster {cluster:016x} of one node{data}")
            await loop.run_in_executor(None, found_cluster, 1)
            return
        self._report_ready(0, incarnation, 1, None)
        self._parent.role("joining", 0, "", "", False)
        joiner = self._joiner = Joiner(
            self._identity, settings, self._rng, self.log, auth=self.auth
        )
        if lost:
            self.log(logging.WARNING, f"{lost}; it will get the data from the other nodes")
        verdict = await joiner.run(recovery.refuse_founding(lost) if lost else None)
        if isinstance(verdict, Bootstrap):
            count = verdict.voters
            self.log(logging.INFO, f"founding cluster {cluster:016x} for {count} nodes{data}")
            await loop.run_in_executor(None, found_cluster, verdict.voters)
            return
        self.log(logging.INFO, f"joined cluster {verdict.cluster:016x}")
        if settings.backup and not joiner.is_backup_shared:
            self.log(
                logging.WARNING,
                "the listed nodes have a cluster already, and this node takes its data: the file "
                "given with -l is not loaded. To start over from that file, stop all nodes, empty "
                "their folders and start them with it",
            )
        await loop.run_in_executor(
            None, recovery.join_cluster, settings, system.disk, verdict.cluster, incarnation
        )

    def _run(self, recovered: recovery.RecoveredState, promises: PromiseFile) -> None:
        """Become a running member, now that the files have been read."""
        settings = self._settings
        for note in recovered.warnings:
            self.log(logging.WARNING, note)
        self._recovered = recovered
        identity = recovered.identity
        self._identity = Identity(
            identity.cluster, settings.nid, settings.addr, identity.incarnation
        )
        warn = partial(self.log, logging.WARNING)
        disk = LogWriter(recovered.wal, settings.fsync, self.crash, warn, self._system)
        self._disk = disk
        raft = make_raft(settings, recovered, self._rng, promises.former_ms, promises.allowed_ms)
        raft.has_waiters = self._publisher.has_waiters
        parts = DriverParts(
            raft,
            raft.hard,
            recovered.wal,
            disk,
            self._publisher,
            self.links,
            self.server,
            self._pool,
            recovered.snapshot,
            settings.folder,
            self._mailbox,
            ClusterClock(raft, settings.folder, settings.nid, identity.cluster, self._system),
            self._system,
        )
        if self._joiner is None:
            self._report_ready(
                identity.cluster, identity.incarnation, recovered.start, recovered.snapshot
            )
        self._joiner = None
        self._drive(Driver(self, self._parent, parts))
        self.log(
            logging.INFO,
            f"node {settings.nid} of cluster {identity.cluster:016x}: log up to index "
            f"{raft.log.last}, term {raft.term}",
        )
        if self._applied is not None:
            self._publisher.begin(self._applied, identity.incarnation)

    def _drive(self, driver: Driver) -> None:
        """Route frames and wakeups straight to `driver` from now on."""
        self._driver = driver
        self.peer_frame = driver.peer_frame  # type: ignore[method-assign]
        self._poller.add_wakeup(self._wakeup, driver.wake)
        path = names.joined(self._settings.folder, names.mark_name(self.nid))
        with contextlib.suppress(OSError):  # only programs with machines have one
            mark = self._system.map_mark(path, False)
            self._call_watch = CallWatch(mark, driver, partial(self.digests, ""))

    def _report_ready(self, cluster: int, incarnation: int, start: int, snapshot: object) -> None:
        file = snapshot if isinstance(snapshot, SnapshotFile) else None
        self._publisher.named = "" if file is None else file.path
        self._parent.ready(
            {
                "cluster": cluster,
                "nid": self._settings.nid,
                "incarnation": incarnation,
                "start": start,
                "snapshot_path": self._publisher.named,
                "snapshot_index": 0 if file is None else file.index,
            }
        )

    # Messages from the serving process

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> None:
        """Propose a batch that came through the pipe instead of the mailbox."""
        if self._driver is not None:
            self._driver.intake.propose(start, batch, count, payload)

    def pass_on(self, proposal: Proposal) -> None:
        """Propose a batch that is on its way to or from the stage."""
        if self._driver is not None:
            self._driver.intake.pass_on(proposal)

    def on_wakeup(self) -> None:
        """Look at the mailbox and the ring, as after a wakeup."""
        self._wake()

    def read(self, context: int, by_lease: bool) -> None:
        """Request a read index that came through the pipe instead of the mailbox."""
        if self._driver is not None:
            self._driver.read(context, by_lease)

    def applied(self, index: int) -> None:
        """Note that the serving process has applied everything up to `index`."""
        self._applied = index
        if self._driver is not None:
            self._publisher.begin(index, self._identity.incarnation)
            self._driver.wake()

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        """Adopt a snapshot that the serving process wrote."""
        if self._driver is not None:
            self._driver.snapshot_taken(path, index, term)

    def fetch(self, index: int, nid: str) -> None:
        """Fetch a snapshot that includes an entry the serving process cannot apply."""
        if self._driver is not None:
            self._driver.snapshot_fetcher.want(index, nid)

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Adjust the cluster clock."""
        if self._driver is not None:
            self._driver.set_clock(follows_wall, advance_ms)

    def set_has_waiters(self, has_waiters: bool) -> None:
        """Set whether clients of this node are waiting for other nodes' writes."""
        self._publisher.has_waiters = has_waiters
        if self._driver is not None:
            self._driver.raft.has_waiters = has_waiters

    def change(self, request_id: int, op: str, nid: str, addr: str) -> None:
        """Change the membership, and answer with DONE."""
        self._answer_later(request_id, self._control.change(op, nid, addr))

    def transfer(self, request_id: int, nid: str) -> None:
        """Transfer leadership, and answer with DONE."""
        self._answer_later(request_id, self._control.transfer(nid))

    def status(self, request_id: int) -> None:
        """Answer at once with the figures for INFO."""
        disk = self._disk
        value: dict[str, object] = {"role": "joining", "cluster": 0}
        if self._driver is not None and disk is not None:
            value = status_of(
                self._driver, self._identity, self._settings.fsync, disk.stats(), self.links.is_up
            )
            value["links_unproven"] = self.server.unproven()
        value["credentials"] = [] if self.auth is None else self.auth.info()
        self._parent.done(request_id, value, "", "")

    def entries(self, request_id: int, index: int) -> None:
        """Answer at once with committed entries from `index` on."""
        if self._driver is None:
            self._parent.done(request_id, None, ClusterDown.code, "this node has no cluster yet")
        else:
            self._parent.done(request_id, self._driver.log_export.read(self.cluster, index), "", "")

    def digests(self, nid: str, note: bytes) -> None:
        """Send a note from our serving process to other members."""
        if self._driver is not None:
            self._driver.readiness.sent(note)
            send_note(self.links, self._driver.raft.membership, nid, note)

    def serving_died(self) -> None:
        """This process is about to exit, because the serving process is gone."""
        if self._call_watch is not None:
            self._call_watch.serving_died()

    def _answer_later(self, request_id: int, work: Coroutine[Any, Any, None]) -> None:
        if self._driver is None:
            work.close()
            self._parent.done(request_id, None, ClusterDown.code, "this node has no cluster yet")
            return
        self._spawn(self._answer(request_id, work))

    async def _answer(self, request_id: int, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
            self._parent.done(request_id, True, "", "")
        except RaftException as error:
            self._parent.done(request_id, None, error.code, str(error))

    def describe(self) -> str:
        """Summarize the state in one line, for a fatal error."""
        if self._driver is None:
            return f"node {self._identity.nid}, looking for its cluster"
        raft = self._driver.raft
        return (
            f"node {self._identity.nid}, {raft.role.value} in term {raft.term}, log "
            f"{raft.log.first}..{raft.log.last}, committed {raft.log.commit}, published "
            f"{self._publisher.published}"
        )

    # Shutdown

    def leave(self, request_id: int, hands_over: bool) -> None:
        """Start shutting down. DONE follows once the last entry is published."""
        self._answer_later(request_id, self._leave(hands_over))

    async def _leave(self, hands_over: bool) -> None:
        """Hand over leadership if this node has it, and disconnect from the others."""
        self._is_ending = True
        driver = self._driver
        checking = None if self._watch is None else self._spawn(self._watch.check())
        if hands_over and driver is not None and driver.raft.role == Role.LEADER:
            try:
                await self._control.hand_over(HANDOVER_SECONDS_MAX)
            except RaftException as error:
                self.log(logging.INFO, f"could not hand over leadership: {error}")
        if driver is not None:
            driver.return_loan()
        self.links.close()
        self.server.close()
        if driver is not None:
            driver.rest()
            while not driver.is_published:
                await driver.changed()
        if checking is not None:
            await asyncio.wait([checking], timeout=LAST_CHECK_SECONDS_MAX)

    async def shut_down(self) -> None:
        """Leave, and finish pending disk writes.

        Takes at most about 2.5 s, or 0.25 s after `leave`.
        """
        if not self._is_ending:
            await self._leave(True)
        if self._driver is not None:
            self._driver.close()
        if self._disk is not None and self._recovered is not None:
            self._disk.submit(CallJob(self._recovered.wal.close, lambda: None))
            if not self._disk.stop(DISK_STOP_SECONDS_MAX):
                self._report_slow_disk()

    def _report_slow_disk(self) -> None:
        """Say that we did not wait for the disk, and warn only if that puts writes at risk."""
        text = "stopping without waiting for the disk"
        if self._settings.fsync == ALWAYS:
            self.log(logging.INFO, f"{text}; every acknowledged write is synced")
        else:
            self.log(logging.WARNING, f"{text}; a power failure now could lose recent writes")

    # PeerHost

    @property
    def settings(self) -> Settings:
        """The settings that this node was started with."""
        return self._settings

    @property
    def identity(self) -> Identity:
        """This node's current identity."""
        return self._identity

    @property
    def start_info(self) -> StartInfo:
        """This node's start numbers and last index."""
        recovered, driver = self._recovered, self._driver
        if recovered is None or driver is None:
            return StartInfo()
        keeps_all = self._settings.fsync == ALWAYS
        last = driver.raft.log.last if keeps_all else ENDLESS
        config = driver.raft.config
        return StartInfo(
            recovered.start, recovered.before, last, config.lease_ms, config.priority, True
        )

    def judge(self, hello: Hello) -> Refusal | None:
        """Return why this caller may not open a link, or None if it may."""
        driver = self._driver
        identity = self._identity if driver is not None else self._identity._replace(cluster=0)
        removed = () if driver is None else driver.raft.committed_membership.removed
        refusal = judge_hello(identity, hello, removed)
        if refusal is not None or driver is None:
            return refusal
        return driver.judge(hello)

    def caller_up(self, caller: Caller) -> None:
        """A member opened its link to this node."""
        if self._driver is not None:
            self._driver.caller_up(caller)

    def peer_frame(self, caller: Caller, frame: Frame) -> None:
        """Drop a frame, since this node is not a member yet. Replaced in `_drive`."""

    def peer_part(self, caller: Caller) -> None:
        """Part of a frame from a member."""
        if self._driver is not None:
            self._driver.transfers.on_partial(caller)

    def link_up(self, nid: str) -> None:
        """A link opened."""
        if self._driver is not None:
            self._driver.link_up(nid)

    def link_down(self, nid: str) -> None:
        """A link closed."""
        if self._driver is not None:
            self._driver.link_down(nid)

    def link_refused(self, nid: str, refusal: Refusal) -> None:
        """A member refused this node."""
        if refusal.code in (REFUSED_OLD, REFUSED_TWICE):
            self.links.close()
            self.crash(StartError(refusal.reason))
        elif self._driver is not None:
            self._driver.link_refused(nid, refusal)

    async def answer(self, op: str, args: dict[str, object]) -> dict[str, object]:
        """Answer a request of another node. Raises RaftException."""
        if op == "PROBE":
            return self._probe_answer().value()
        if op == "INVITE":
            return self._accept_invitation(convert(args, Invitation, "an invitation").addr)
        if self._driver is None:
            raise TryAgain(f"node {self._identity.nid} has no cluster yet")
        return await self._control.from_peer(op, args)

    def _accept_invitation(self, addr: str) -> dict[str, object]:
        if self._joiner is None:
            raise MembershipError(f"node {self._identity.nid} is not looking for a cluster")
        self._joiner.invite(addr)
        return {}

    def _probe_answer(self) -> ProbeReply:
        if self._driver is None:
            if self._joiner is not None:
                return self._joiner.answer()
            raise TryAgain(f"node {self._identity.nid} is still starting")
        raft = self._driver.raft
        me = self._identity
        out, leader = raft.role == Role.REMOVED, self.leader_addr
        return ProbeReply(me.nid, me.addr, me.incarnation, me.cluster, False, out, (), leader)

    def log(self, level: int, text: str) -> None:
        """Log a message."""
        self._parent.log(level, text)

    def crash(self, error: BaseException) -> None:
        """Stop the process because of `error`."""
        self._parent.fatal(error)

    # For `Control`

    @property
    def cluster(self) -> int:
        """The cluster's id, 0 without one."""
        return self._identity.cluster

    @property
    def nid(self) -> str:
        """This node's name."""
        return self._identity.nid

    @property
    def raft(self) -> Raft:
        """The core. Raises ClusterDown while there is none."""
        if self._driver is None:
            raise ClusterDown("this node has no cluster yet")
        return self._driver.raft

    @property
    def is_leader(self) -> bool:
        """Whether this node is the leader."""
        return self.raft.role == Role.LEADER

    @property
    def leader_nid(self) -> str:
        """The leader's id, or "" if unknown."""
        return self.raft.leader

    @property
    def leader_addr(self) -> str:
        """The leader's address, or "" if unknown."""
        return "" if self._driver is None else self._driver.address_of(self.raft.leader)

    @property
    def membership(self) -> Membership:
        """The membership in force."""
        return self.raft.membership

    @property
    def committed_membership(self) -> Membership:
        """The newest committed membership."""
        return self.raft.committed_membership

    @property
    def commit(self) -> int:
        """The commit index."""
        return self.raft.log.commit

    def propose_change(self, op: str, nid: str, addr: str, incarnation: int) -> int:
        """Call `Raft.propose_change` and schedule a turn."""
        now_ms = 0 if self._driver is None else self._driver.clock.now()
        index = self.raft.propose_change(op, nid, addr, incarnation, now_ms)
        self._wake()
        return index

    def is_unready(self, nid: str) -> bool:
        """Whether this node leads, and knows that the voter `nid` could not serve in its place."""
        return self.is_leader and is_unready(self.raft, nid)

    def begin_transfer(self, nid: str) -> None:
        """Call `Raft.transfer` and schedule a turn."""
        self.raft.transfer(nid or None)
        self._wake()

    async def changed(self) -> None:
        """Return after the next turn."""
        if self._driver is None:
            raise ClusterDown("this node has no cluster yet")
        await self._driver.changed()

    def _wake(self) -> None:
        if self._driver is not None:
            self._driver.wake()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = spawn(work, self.crash)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def make_raft(
    settings: Settings, recovered: recovery.RecoveredState, rng: random.Random,
    former_promise_ms: int = 0, promise_ms_max: int = ELECTION_TIMEOUT_MS_MAX,
) -> Raft:  # fmt: skip
    """Build the Raft core of a recovered node."""
    wal, snapshot = recovered.wal, recovered.snapshot
    place = (0, 0) if snapshot is None else (snapshot.index, snapshot.term)
    log = EntryLog(wal, wal.first, wal.last, recovered.last_term, place, recovered.configs)
    config = RaftConfig(
        settings.nid,
        recovered.identity.incarnation,
        max(settings.heartbeat_ms // TICK_MS, 1),
        settings.election_ms[0] // TICK_MS, settings.election_ms[1] // TICK_MS,
        tick_ms=TICK_MS, commit_at_once=settings.commit_at_once, priority=settings.priority,
        former_promise_ticks=former_promise_ms // TICK_MS,
        promise_ticks_max=promise_ms_max // TICK_MS,
    )  # fmt: skip
    clock_ms = 0 if snapshot is None else snapshot.time_ms
    return Raft(config, log, recovered.hard, recovered.snapshot_membership, rng, clock_ms)
