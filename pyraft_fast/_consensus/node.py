"""The lifecycle of a node's consensus: join or create a cluster, then run as a member.

A start goes like this, here with a snapshot at 900 and a log that ends at 962:

    serving                         consensus
    Start(settings) ──────────────► opens the peer port, and refuses links for now
                                    finds the log and the newest intact snapshot
                                    reads the log, erases a torn end, and syncs a new start number
    loads the snapshot ◄─────────── Ready(start number, snapshot 900)
                                    starts the driver: links, ticks and votes
    AppliedIndex(900) ────────────► publishes from 901 on, as far as entries are committed

So a node takes part in Raft while its data are still loading. If only this process was restarted,
the serving process may be further along, and publishing continues from there.

A node without a log first joins or founds a cluster (`membership.join`, or `former_cluster` if it
has no list). Either way it writes a log, and then starts from that like any other node. If it has
to ask other nodes, it sends `Ready` beforehand, with cluster 0. Batches that arrive before there is
a driver are dropped, and requested again later with RESEND.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from pyraft_fast._base.cluster_ids import new_cluster_id
from pyraft_fast._base.limits import ELECTION_TIMEOUT_MS_MAX, INCARNATION_MAX
from pyraft_fast._base.serialization import convert
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.call_watch import CallWatch
from pyraft_fast._consensus.clock import ClusterClock
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.event_loop import poller_of
from pyraft_fast._consensus.log import recovery
from pyraft_fast._consensus.log.file_watch import FileWatch
from pyraft_fast._consensus.log.renaming import rename_log
from pyraft_fast._consensus.log.writer import ALWAYS, CallJob, LogWriter
from pyraft_fast._consensus.membership import drill, rollback_detector
from pyraft_fast._consensus.membership.announcer import Announcer
from pyraft_fast._consensus.membership.control import Control
from pyraft_fast._consensus.membership.former_cluster import FormerCluster
from pyraft_fast._consensus.membership.founding import Bootstrap, Join
from pyraft_fast._consensus.membership.id_claims import IdClaims
from pyraft_fast._consensus.membership.idle_data import refusal_to_found
from pyraft_fast._consensus.membership.join import Joiner
from pyraft_fast._consensus.membership.other_clusters import OtherClusters
from pyraft_fast._consensus.membership.other_hosts import refuse_strangers
from pyraft_fast._consensus.membership.probes import Probe, ProbeReply
from pyraft_fast._consensus.membership.relocation import Relocation
from pyraft_fast._consensus.membership.replacer import replace_silent
from pyraft_fast._consensus.parent import ParentPipe, proposal_of
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.promise_file import PromiseFile
from pyraft_fast._consensus.publisher import LAZY_SECONDS, Publisher
from pyraft_fast._consensus.snapshots.history_keeper import HistoryKeeper, history_files
from pyraft_fast._consensus.snapshots.newest import NewestSnapshot
from pyraft_fast._consensus.snapshots.purge import FilePurge
from pyraft_fast._consensus.status import status_of
from pyraft_fast._consensus.system import ConsensusSystem
from pyraft_fast._consensus.tasks import spawn
from pyraft_fast._consensus.ticker import TICK_MS
from pyraft_fast._consensus.transport.frames import Invitation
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
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._consensus.transport.server import PeerServer
from pyraft_fast._consensus.transport.snapshots import SnapshotFile
from pyraft_fast._ipc import pipe
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._ring import Ring
from pyraft_fast._native._wire import Frame
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import RaftConfig, Role
from pyraft_fast._storage.lock import HeldLock
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.errors import (
    ClusterDown,
    DamagedFile,
    MembershipError,
    RaftException,
    StartError,
    TryAgain,
)

HANDOVER_SECONDS_MAX: Final = 0.9
DISK_STOP_SECONDS_MAX: Final = 0.25
LAST_CHECK_SECONDS_MAX: Final = 1.0  # for writing back log files that were removed just now


class ConsensusNode:
    """The consensus side of one node. It is the host of its links (`PeerHost`)."""

    def __init__(
        self,
        settings: Settings,
        parent: ParentPipe,
        ring: Ring,
        mailbox: Mailbox,
        wake_serving: Callable[[], None],
        system: ConsensusSystem,
        wakeup: int,
        lock: HeldLock | None = None,
    ) -> None:
        self._settings = settings
        self._lock = lock
        self._watch: FileWatch | None = None
        self._call_watch: CallWatch | None = None
        self._parent = parent
        self._system = system
        self._rng = system.new_rng()
        self._mailbox = mailbox
        self._wake_serving = wake_serving
        self.identity = Identity(0, settings.nid, settings.addr, 0)

        self._wakeup = wakeup  # signalled when the mailbox has work or the ring has room
        self._poller = poller_of(system)
        # With commit_at_once, answers wait for followers to apply entries, so never delay them.
        later = None if settings.commit_at_once else self._wake_later
        self._newest_snapshot = NewestSnapshot(self.log)
        self._publisher = Publisher(ring, wake_serving, later, lambda: self._newest_snapshot.place)
        self._lazy_timer = self._poller.timer(self._publisher.wake_late)
        self._applied: int | None = None

        self._driver: Driver | None = None
        self._control: Control | None = None  # set along with the driver
        self._purge: FilePurge | None = None  # likewise
        self._joiner: Joiner | None = None
        self._has_reported_joining = False
        self._founding_backup = ""  # the backup on which this process has seen its cluster founded
        self._founders: tuple[str, ...] = ()  # and the nodes that took part
        self._recovered: recovery.RecoveredState | None = None

        self._pool = system.make_pool(1, thread_name_prefix="snapshots")
        self.auth = make_authenticator(
            settings, lambda: Principal(self.identity.cluster, self.identity.nid), self.log
        )
        self.server = PeerServer(self)
        self.links = PeerLinks(self, self._rng)
        self._other_clusters = OtherClusters(self.log)
        self._former_cluster = FormerCluster(settings, system.disk, self.log, self.auth)
        self._renaming_due = asyncio.Event()
        self._relocation = Relocation(settings, system.disk)
        self._id_claims = IdClaims()

        self._tasks: set[asyncio.Task[None]] = set()
        self._is_ending = False

    def _wake_later(self) -> None:
        self._lazy_timer.set(self._poller.time() + LAZY_SECONDS)

    # Start

    def begin(self) -> None:
        """Start working; errors end in `ParentPipe.fatal`."""
        self._spawn(self._start())

    async def _start(self) -> None:
        settings, system, disk = self._settings, self._system, self._system.disk
        loop = asyncio.get_running_loop()

        # A crash while founding or joining can leave a log without members or a term. Such a node
        # is still new, and has to look for its cluster again.
        await loop.run_in_executor(None, recovery.discard_blank_log, settings, disk)
        found = await loop.run_in_executor(None, recovery.scan_folder, settings, disk)
        if found.log is None:
            await self._find_cluster(found)
            found = await loop.run_in_executor(None, recovery.scan_folder, settings, disk)
        else:
            await loop.run_in_executor(None, self._former_cluster.refuse_second, found.log.cluster)

        start = rollback_detector.number_of_start(self._system.wall_ms(), self._rng)
        recovered = await loop.run_in_executor(
            None, recovery.open_log, settings, disk, found, start, history_files(settings, system)
        )

        # Store the election timeout before the core runs, because leases will rest on it.
        promises = await loop.run_in_executor(
            None,
            PromiseFile,
            settings.folder,
            settings.nid,
            recovered.identity.cluster,
            settings.election_ms[0],
            disk,
        )
        raft = make_raft(
            settings,
            recovered,
            self._rng,
            promises.former_ms,
            promises.allowed_ms,
            self._system.new_seed(),
        )

        # The driver dials the members at once, so first decide which of them it may contact.
        if settings.drill:
            drill.check_members(settings, raft.membership)
        await self._relocation.begin(raft.membership, raft.incarnation)
        if settings.lacks_secret:
            others = (one.addr for one in raft.membership.members if one.nid != settings.nid)
            await refuse_strangers(settings, filter(self._relocation.allows, others))

        for note in recovered.warnings:
            self.log(logging.WARNING, note)
        parts = self._make_parts(recovered, raft)
        driver = self._run(recovered, parts)
        driver.raft.skip_terms(rollback_detector.term_skip(driver.raft, start))
        control = self._control = Control(driver, self, self._relocation.met)

        self._spawn(promises.lower())
        self._watch = FileWatch(driver, parts, self._lock)
        self._spawn(self._watch.run())
        self._spawn(rename_log(self._renaming_due, driver, recovered.wal, settings, self._pool))
        self._spawn(self._former_cluster.watch(self.identity.cluster, lambda: raft.membership))
        if settings.replace_after_seconds:
            self._spawn(replace_silent(driver, settings.replace_after_seconds))
        announcer = Announcer(
            driver, control, self, settings, self.links, self._other_clusters, self._relocation
        )
        self._spawn(announcer.watch_former_address())
        await announcer.run()

    async def _find_cluster(self, found: recovery.FolderContents) -> None:
        settings, system = self._settings, self._system
        if settings.drill:
            drill.check_backup(settings)
        incarnation = self._rng.randint(1, INCARNATION_MAX)
        cluster = new_cluster_id(self._rng)
        self.identity = self.identity._replace(incarnation=incarnation)
        loop = asyncio.get_running_loop()

        # A missing log does not prove that this node is new. If there are signs of earlier data, it
        # may join a cluster, but must not found an empty one in their place.
        lost = await loop.run_in_executor(None, recovery.lost_log, settings, system.disk)
        if self._lock is not None and not self._lock.is_in_place:  # this process was restarted
            raise StartError(f"the files in {settings.folder} were removed while the node ran")
        is_restored = bool(settings.backup) and await loop.run_in_executor(
            None, recovery.is_restored, settings, system.disk
        )
        search = self._search_list if settings.others else self._search_alone
        verdict = await search(lost, is_restored)

        if isinstance(verdict, Bootstrap):
            count = verdict.voters
            size = f"for {count} nodes" if settings.others else "of one node"
            data = ", with the data of its backup" if settings.backup else ""
            self.log(logging.INFO, f"founding cluster {cluster:016x} {size}{data}")
            create = partial(recovery.found_cluster, settings, system, found, cluster, incarnation)
            await loop.run_in_executor(None, create, count)
            return

        self.log(logging.INFO, f"joined cluster {verdict.cluster:016x}")
        if settings.backup and not (self._joiner and self._joiner.is_backup_shared):
            self.log(
                logging.WARNING,
                "the other nodes have a cluster already, and this node takes its data: the file "
                "given with -l or to `restore` is not loaded. To start over from that file, stop "
                "all nodes, move their folders away, and load it on a node that all others name "
                "with -e",
            )
        await loop.run_in_executor(
            None, recovery.join_cluster, settings, system.disk, verdict.cluster, incarnation
        )

    async def _search_list(self, lost: str, is_restored: bool) -> Join | Bootstrap:
        """Join the cluster of the listed nodes, or agree with them on founding one."""
        settings = self._settings
        self._report_joining(lost)
        joiner = self._joiner = Joiner(self.identity, settings, self._rng, self.log, auth=self.auth)
        verdict = await joiner.run(partial(self._find_refusal, lost), is_restored)
        if settings.backup and joiner.founders:
            self._founding_backup, self._founders = settings.backup, joiner.founders
        return verdict

    async def _search_alone(self, lost: str, is_restored: bool) -> Join | Bootstrap:
        """Join a cluster that still counts on this node, or else decide to found one."""
        settings = self._settings
        is_on_purpose = is_restored or settings.expect or settings.drill
        # Nobody can know the address of a node that takes any free port.
        if settings.port and not is_on_purpose and await self._former_cluster.is_called():
            self._report_joining(lost)
            if found := await self._former_cluster.rejoin(self.identity):
                return found
        if refusal := await self._find_refusal(lost):
            raise refusal
        if settings.observer:
            raise StartError(
                "a node without a vote cannot found a cluster: name a member of one with -e"
            )
        return Bootstrap(1)

    async def _find_refusal(self, lost: str) -> StartError | None:
        if lost:
            return recovery.refuse_founding(lost)
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(None, refusal_to_found, self._settings, self._system.disk)

    def _report_joining(self, lost: str) -> None:
        """Let the serving process start, since the search may take any time."""
        self._report_ready(0, self.identity.incarnation, 1, None)
        self._has_reported_joining = True
        self._parent.role("joining", 0, "", "", False)
        if lost:
            self.log(logging.WARNING, f"{lost}; it will get the data from the other nodes")

    def _make_parts(self, recovered: recovery.RecoveredState, raft: Raft) -> MemberParts:
        settings, system, wal = self._settings, self._system, recovered.wal
        warn = partial(self.log, logging.WARNING)
        cluster = recovered.identity.cluster
        return MemberParts(
            wal=wal,
            writer=LogWriter(wal, settings.fsync, self.crash, warn, system),
            raft=raft,
            clock=ClusterClock(raft, settings.folder, settings.nid, cluster, system),
            system=system,
            serving=self._parent,
            mailbox=self._mailbox,
            wake_serving=self._wake_serving,
            publisher=self._publisher,
            host=self,
            links=self.links,
            server=self.server,
            folder=settings.folder,
            newest_snapshot=self._newest_snapshot,
            history=HistoryKeeper(settings, system, wal, self._pool, self.log),
            pool=self._pool,
        )

    def _run(self, recovered: recovery.RecoveredState, parts: MemberParts) -> Driver:
        """Become a running member, now that the files have been read."""
        settings, raft = self._settings, parts.raft
        self._recovered = recovered
        identity = recovered.identity
        self.identity = Identity(
            identity.cluster, settings.nid, settings.addr, identity.incarnation
        )
        raft.waiters_changed(self._publisher.has_waiters)
        if recovered.snapshot is not None:
            self._newest_snapshot.replace(recovered.snapshot)

        if not self._has_reported_joining:
            self._report_ready(
                identity.cluster, identity.incarnation, recovered.start, recovered.snapshot
            )
        self._joiner = None

        driver = Driver(parts)
        self._purge = FilePurge(parts, driver.snapshots)
        self._drive(driver)
        self.log(
            logging.INFO,
            f"node {settings.nid} of cluster {identity.cluster:016x}: log up to index "
            f"{raft.log.last}, term {raft.term}",
        )

        if self._applied is not None:  # it arrived while this node was joining
            self._publisher.begin(self._applied, identity.incarnation)
        return driver

    def _drive(self, driver: Driver) -> None:
        """Route frames and wakeups straight to `driver` from now on."""
        self._driver = driver
        self.peer_frame = driver.peer_frame  # type: ignore[method-assign]
        self._poller.add_wakeup(self._wakeup, driver.wake)
        path = NodeFile.CALL.path(self._settings.folder, self._settings.nid)
        with contextlib.suppress(OSError):  # only programs with machines have one
            mark = self._system.map_mark(path, False)
            self._call_watch = CallWatch(mark, driver, partial(driver.send_note, ""))

    def _report_ready(
        self, cluster: int, incarnation: int, start: int, snapshot: SnapshotFile | None
    ) -> None:
        path, index = ("", 0) if snapshot is None else (snapshot.path, snapshot.index)
        self._publisher.snapshot_announced(path)
        self._parent.send(pipe.Ready(cluster, self._settings.nid, incarnation, start, path, index))

    # Messages from the serving process

    def handle(self, message: pipe.ToConsensus) -> None:
        """Act on a message. Until this node is a member, it drops batches and reads."""
        driver = self._driver
        match message:
            case pipe.AppliedIndex(index):
                self._applied = index
                if driver is not None:
                    self._publisher.begin(index, self.identity.incarnation)
                    driver.wake()
            case pipe.HasWaiters(has_waiters):
                self._publisher.waiters_changed(has_waiters)
                if driver is not None:
                    driver.raft.waiters_changed(has_waiters)
            case pipe.RenameLog():
                self._renaming_due.set()
            case pipe.StatusRequest(request_id):
                self._parent.done(request_id, self._status())
            case _ if driver is not None:
                self._handle_as_member(driver, message)
            case (
                pipe.ChangeRequest()
                | pipe.TransferRequest()
                | pipe.EntriesRequest()
                | pipe.Leave()
                | pipe.CutRequest()
                | pipe.DropRequest()
            ):
                self._parent.done(message.request_id, ClusterDown("this node has no cluster yet"))

    def _handle_as_member(self, driver: Driver, message: pipe.ToConsensus) -> None:
        control = self._control
        match message:
            case pipe.BatchToExecute() | pipe.ExecutedBatch():
                driver.intake.pass_on(proposal_of(message))
            case pipe.Propose(start, batch, count, payload):
                driver.intake.propose(start, batch, count, payload)
            case pipe.ReadRequest(context, by_lease):
                driver.read(context, by_lease)
            case pipe.Note(nid, note, awaited):
                driver.send_note(nid, note, awaited)
            case pipe.SnapshotTaken(path, index, term):
                driver.snapshots.taken(path, index, term)
            case pipe.Fetch(index, nid):
                driver.snapshots.fetcher.want(index, nid)
            case pipe.ClockUpdate(follows_wall, advance_ms):
                driver.set_clock(follows_wall, advance_ms)
            case pipe.EntriesRequest(request_id, index):
                self._parent.done(request_id, self._export(driver, index))
            case pipe.ChangeRequest(request_id, op, nid, addr) if control is not None:
                self._answer_later(request_id, control.change(op, nid, addr))
            case pipe.TransferRequest(request_id, nid) if control is not None:
                self._answer_later(request_id, control.transfer(nid))
            case pipe.CutRequest(request_id) if self._purge is not None:
                self._answer_later(request_id, self._purge.cut())
            case pipe.DropRequest(request_id, last) if self._purge is not None:
                self._answer_later(request_id, self._purge.drop(last))
            case pipe.Leave(request_id, hands_over):
                driver.wake()  # empty the mailbox first
                self._answer_later(request_id, self._leave(hands_over))
            case pipe.Shutdown():
                driver.wake()  # likewise

    def _export(self, driver: Driver, index: int) -> object:
        """Damage stops the node. If its log was truncated, it must first save its data."""
        try:
            return driver.snapshots.log_export.read(self.identity.cluster, index)
        except DamagedFile as error:
            if self._watch is None:
                raise
            self._spawn(self._watch.stop_after_check(error))
            return TryAgain(str(error))

    def _status(self) -> dict[str, object]:
        """The figures for INFO."""
        value: dict[str, object] = {"role": "joining", "cluster": 0}
        if self._driver is not None:
            value = status_of(self._driver, self.identity, self._settings.fsync, self.links.is_up)
            value["links_unproven"] = self.server.unproven()
            value["other_clusters"] = self._other_clusters.addresses()
            membership = self._driver.raft.membership
            value["ids_claimed"] = self._id_claims.describe(membership, self._poller.time())
        value["credentials"] = [] if self.auth is None else self.auth.info()
        return value

    def show_term(self, term: int) -> None:
        """The serving process is about to be told of `term`."""
        if self._call_watch is not None:
            self._call_watch.show_term(term)

    def serving_died(self) -> None:
        """This process is about to exit, because the serving process is gone."""
        if self._call_watch is not None:
            self._call_watch.serving_died()

    def _answer_later(self, request_id: int, work: Coroutine[Any, Any, object]) -> None:
        async def answer() -> None:
            try:
                value = await work
                self._parent.done(request_id, True if value is None else value)
            except RaftException as error:
                self._parent.done(request_id, error)

        self._spawn(answer())

    def describe(self) -> str:
        """Summarize the state in one line, for a fatal error."""
        if self._driver is None:
            return f"node {self.identity.nid}, looking for its cluster"
        raft = self._driver.raft
        return (
            f"node {self.identity.nid}, {raft.role.value} in term {raft.term}, log "
            f"{raft.log.first}..{raft.log.last}, committed {raft.log.commit}, published "
            f"{self._publisher.published}"
        )

    # Shutdown

    async def _leave(self, hands_over: bool) -> None:
        """Hand over leadership if this node has it, and disconnect from the others.

        Returns once the last entry is published.
        """
        self._is_ending = True
        driver = self._driver
        checking = None if self._watch is None else self._spawn(self._watch.check())

        # Without a handover, the cluster would have no leader for an election timeout (thesis
        # section 3.10). The handover and the return of a loan both need the links.
        if hands_over and self._control is not None:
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

        Takes at most about 2.5 s, or 0.25 s after LEAVE.
        """
        if not self._is_ending:
            await self._leave(True)
        if self._driver is not None and self._recovered is not None:
            self._driver.close()
            self._driver.disk.submit(CallJob(self._recovered.wal.close, lambda: None))
            if not self._driver.disk.stop(DISK_STOP_SECONDS_MAX):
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
    def start_info(self) -> StartInfo:
        """This node's start numbers and last index."""
        recovered, driver = self._recovered, self._driver
        if recovered is None or driver is None:
            return StartInfo()
        keeps_all = self._settings.fsync == ALWAYS
        last = driver.raft.log.last if keeps_all else ENDLESS
        config = driver.raft.config
        return StartInfo(
            recovered.start,
            recovered.before,
            last,
            config.lease_ms,
            config.priority,
            True,
            rollback_detector.home_index(driver.raft, self.identity.addr),
        )

    def judge(self, hello: Hello) -> Refusal | None:
        """Return why this caller may not open a link, or None if it may."""
        driver = self._driver
        identity = self.identity if driver is not None else self.identity._replace(cluster=0)
        removed = () if driver is None else driver.raft.committed_membership.removed
        self._former_cluster.greeted(hello, identity.cluster)
        refusal = judge_hello(identity, hello, removed)
        if refusal is not None or driver is None:
            return refusal
        refusal = driver.judge(hello)
        member = driver.raft.membership.get(hello.caller.nid)
        if refusal is not None and member and member.incarnation == hello.caller.incarnation:
            self._id_claims.refused(member, hello.caller.addr, self._poller.time())
        return refusal

    def may_dial(self, address: str) -> bool:
        """Whether a link may be opened to `address`."""
        return self._relocation.allows(address)

    def caller_up(self, caller: Caller) -> None:
        """A member opened its link to this node."""
        if self._driver is not None:
            self._relocation.met(caller.nid, caller.addr)
            self._driver.caller_up(caller)

    def peer_frame(self, caller: Caller, frame: Frame) -> None:
        """Drop a frame, since this node is not a member yet. Replaced in `_drive`."""

    def peer_part(self, caller: Caller) -> None:
        """Part of a frame from a member."""
        if self._driver is not None:
            self._driver.peer_part(caller)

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
            probe = convert(args, Probe, "a probe")
            if self._joiner is not None:
                self._joiner.probed(probe)
            self._other_clusters.seen(probe.addr, probe.cluster, self.identity.cluster)
            return self._probe_answer().value()
        if self._settings.drill:
            raise drill.refusal(self.identity.nid)
        if op == "INVITE":
            return self._accept_invitation(convert(args, Invitation, "an invitation").addr)
        if self._control is None:
            raise TryAgain(f"node {self.identity.nid} has no cluster yet")
        return await self._control.from_peer(op, args)

    def _accept_invitation(self, addr: str) -> dict[str, object]:
        if self._joiner is None:
            raise MembershipError(f"node {self.identity.nid} is not looking for a cluster")
        self._joiner.invite(addr)
        return {}

    def _probe_answer(self) -> ProbeReply:
        if self._driver is None or self._recovered is None:
            if self._joiner is not None:
                return self._joiner.answer()
            raise TryAgain(f"node {self.identity.nid} is still starting")
        raft = self._driver.raft
        me = self.identity
        out, leader = raft.role == Role.REMOVED, self._driver.address_of(raft.leader)
        return ProbeReply(
            me.nid,
            me.addr,
            me.incarnation,
            me.cluster,
            False,
            out,
            self._founders,
            leader,
            self._founding_backup,
        )

    def log(self, level: int, text: str) -> None:
        """Log a message."""
        self._parent.log(level, text)

    def crash(self, error: BaseException) -> None:
        """Stop the process because of `error`."""
        self._parent.fatal(error)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = spawn(work, self.crash)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def make_raft(
    settings: Settings,
    recovered: recovery.RecoveredState,
    rng: random.Random,
    former_promise_ms: int = 0,
    promise_ms_max: int = ELECTION_TIMEOUT_MS_MAX,
    seed: bytes = b"",
) -> Raft:
    """Build the Raft core of a recovered node. For `seed`, see `_store.rng`."""
    wal, snapshot = recovered.wal, recovered.snapshot
    place = (0, 0) if snapshot is None else (snapshot.index, snapshot.term)
    log = EntryLog(wal, wal.first, wal.last, recovered.last_term, place, recovered.configs)
    config = RaftConfig(
        settings.nid,
        recovered.identity.incarnation,
        max(settings.heartbeat_ms // TICK_MS, 1),
        settings.election_ms[0] // TICK_MS,
        settings.election_ms[1] // TICK_MS,
        tick_ms=TICK_MS,
        commit_at_once=settings.commit_at_once,
        priority=settings.priority,
        former_promise_ticks=former_promise_ms // TICK_MS,
        promise_ticks_max=promise_ms_max // TICK_MS,
        noop_payload=seed,
    )
    clock_ms = 0 if snapshot is None else snapshot.time_ms
    return Raft(config, log, recovered.hard, recovered.snapshot_membership, rng, clock_ms)
