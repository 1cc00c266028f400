"""This node's replica of one Raft group: the link to consensus, the applied log and the data.

A shard has about twenty parts, each with one job. This module builds them, and handles the rare
events that concern several at once: a new role, a loaded snapshot, a failure. It keeps the parts in
step, so that none serves half-loaded data or uses a dead consensus process. The work for every
entry is in `turn`. Clients belong to the `ShardOwner`.

    a write     proposer ─► (machine_writes) ─► link ─► the consensus process
    an entry    the ring ─► turn ─► applier ─► the data, and the sender's answer
    a read      read_queue, until the data are current ─► reader

The package's overview lists most other parts. Besides those, `repair` replaces data that differ,
`watchdog` interrupts a call that runs too long, and `events` calls the program's `on_leader` etc.

`availability` derives its decisions from the other parts, so it must be told after they have
changed. `update_loading` decides again whether clients are held (`gate.loading`), and
`update_serving` whether rounds may be requested. Both also decide whether the proposer may send.

A shard's life
--------------
1. The owner calls `begin`, which starts consensus. `state.consensus` is that process, or None
   while there is none. `link.process` is another name for it.
2. Consensus opens its files, and we get `_ready`.
3. If there is a snapshot that is newer than our data, the loader calls `_load_began`, reads it
   over many turns, and calls `_load_ended`. It does the same for a later one from another node.
4. `_follow_log` asks for the entries after that. The first time, it lets clients connect.
5. If consensus dies, `_ended` keeps the data and restarts it, which leads to step 2.
6. To stop, the owner calls `refuse_unsent`, and then `drop_consensus`.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from functools import partial
from typing import Protocol, cast

from pyraft_fast._commands.admin import shared_settings
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.notifications.census import Census
from pyraft_fast._commands.spec import Commands
from pyraft_fast._commands.state.agreement import AGREEMENT_ENTRIES, LEVEL_MIN
from pyraft_fast._commands.state.computed import ResultHeader
from pyraft_fast._commands.targets import SYSTEM_TARGET
from pyraft_fast._commands.words import Words
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import Ready, RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._legacy.server.versions import ReplayingVersions
from pyraft_fast._native._entry import Header
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.apply.applier import PIGGYBACKED, Applier, NodeFailure
from pyraft_fast._server.bounds import SWEEP_SECONDS
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.cluster.availability import Availability, AvailabilityOwner
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.cluster.events import Events
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.consensus import Consensus, ConsensusEvents
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.digests.comparer import REPORT_PREFIX
from pyraft_fast._server.digests.monitor import DivergenceMonitor
from pyraft_fast._server.digests.outcomes import OutcomeLog
from pyraft_fast._server.dispatch.output import OutputStage
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.host import Host, log_line
from pyraft_fast._server.link.link import Link, Spawn
from pyraft_fast._server.machine_writes.apply import ResultApplier
from pyraft_fast._server.machine_writes.driver import MachineWriteDriver
from pyraft_fast._server.machine_writes.pipeline import MachineWritePipeline
from pyraft_fast._server.machine_writes.routing import BatchRouter, NumberedBatch
from pyraft_fast._server.memory.eviction import Evictor
from pyraft_fast._server.memory.expiry import Expiry
from pyraft_fast._server.memory.limit import Memory, MemoryOwner
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.repair.repair import Repair
from pyraft_fast._server.shard.housekeeping import Housekeeping
from pyraft_fast._server.shard.turn import Turn
from pyraft_fast._server.snapshots.loader import SnapshotLoader
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._server.state import ShardState
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._server.time_limits.takeover import Takeover
from pyraft_fast._server.time_limits.watchdog import Watchdog
from pyraft_fast._server.time_limits.watches import ReadWatch, WriteWatch
from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._server.upgrades.versions import VersionOwner, Versions
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._server.writes.sessions import Sessions
from pyraft_fast.errors import RaftException, Uncertain

logger = get_logger(__name__)


class ShardOwner(AvailabilityOwner, MemoryOwner, Protocol):
    """The object that runs the shard and has its clients: `process.service.NodeService`."""

    def open(self) -> None:
        """The data are loaded for the first time, so clients may connect."""

    def role_changed(self) -> None:
        """`Shard.role` or `proposer.serving` may have changed, and so the node's readiness."""

    def entries_skipped(self) -> None:
        """A snapshot is being loaded, so subscribers will miss the entries that it covers."""

    def halt(self) -> None:
        """The data are wrong. Drop all answers that have not left."""

    def ended(self) -> None:
        """Consensus has exited during a shutdown."""


class Shard:
    """Builds the parts, each after those it needs. Other threads may only read its attributes.

    A part calls those before it directly. It reaches a later one through a callback, or through an
    attribute that is set afterwards, such as `read_queue.sink`. `Repair`, `Turn` and `Housekeeping`
    need so many parts that they get the whole shard.

    `spawn` starts a consensus process. `connection_commands` are the commands that act on a
    client's connection, such as AUTH.
    """

    def __init__(
        self,
        host: Host,
        settings: Settings,
        callbacks: Callbacks,
        loop: asyncio.AbstractEventLoop,
        spawn: Spawn,
        connection_commands: Commands,
        owner: ShardOwner,
        system: System,
        make_snapshot_writer: Callable[..., SnapshotWriter],
    ) -> None:
        self._host = host
        self._loop = loop
        self._owner = owner
        store = host.store
        self.started_ms = system.wall_ms()
        host.command_gate.reset(loop.time)
        store.changes.choose_events(settings.notify_events)

        # A part calls this when something begins to wait, so that its timeout will be checked.
        sweep_soon = DeferredCall(loop, lambda: self.housekeeping.sweep(), SWEEP_SECONDS)
        self.senders_to_flush: list[Requester] = []
        state = self.state = ShardState(host)
        link = self.link = Link(loop, spawn, state, sweep_soon)

        # This subclass of `Versions` can also replay the logs of old releases.
        self.versions: Versions = ReplayingVersions(
            host, loop, self._version_owner(system), settings.folder, system.disk
        )
        versions = self.versions
        versions.accepts_changes = settings.accept_changes
        versions.databases = settings.databases
        # A stall calls `_go_on` if the program adds the missing handler. Otherwise it keeps calling
        # `reload.poll`, which tries to get a snapshot from another node.
        self.stall = ApplyStall(
            loop, state, versions, self._go_on, lambda error: self._repair.reload.poll(error)
        )
        self.dispatch_table = DispatchTable(
            host, versions, connection_commands, self._answer_machine_write
        )

        # Writes, the checks on their results, and reads
        router = BatchRouter(versions.executor.schema_checksums, self._send_to_leader)
        self.proposer = Proposer(loop, self.senders_to_flush, owner.resume, sweep_soon, router)
        self.monitor = DivergenceMonitor(
            host,
            loop,
            settings,
            system.disk,
            link,
            state,
            sweep_soon,
            on_wrong=self._halt,
            on_hold_changed=self._update_loading,
            on_difference=lambda: self._repair.differs(),
        )
        self.outcomes = OutcomeLog(
            host,
            loop,
            settings,
            versions,
            self.stall,
            system.disk,
            system.module_checksums,
            system.wall_ms,
        )
        self.read_queue = ReadQueue(loop, self.senders_to_flush, settings.reads, sweep_soon, system)
        stopwatch = self.dispatch_table.stopwatch
        # This keeps replies until a majority confirms them. It exists only in digest mode `all`.
        holder = self.monitor.holder
        self.output = OutputStage(loop)
        self.reader = Reader(host, self.proposer, self.read_queue, stopwatch, self.output, holder)
        evictor = Evictor(store, self.proposer, system.wall_ms())
        self.memory = Memory(host, loop, settings, evictor, versions, system, owner, self.proposer)

        # Applying the log, and snapshots
        sessions = Sessions()
        self.pipeline = MachineWritePipeline(sessions)
        results = ResultApplier(
            store, versions.executor, sessions, self.pipeline.errors_of, self._entry_skipped
        )
        self.applier = Applier(
            host,
            self.dispatch_table,
            self.proposer,
            self.read_queue,
            self.senders_to_flush,
            membership_changed=self._membership,
            running_digest=self.monitor.running_digest,
            foreign=versions.foreign,
            has_others=lambda: versions.has_others,
            system=system,
            results=results,
        )
        self.saving = SnapshotScheduler(
            loop,
            settings,
            store,
            self.dispatch_table,
            self.applier,
            link,
            state,
            system,
            make_snapshot_writer,
            on_taken=self._snapshot_taken,
        )
        self.loader = SnapshotLoader(
            loop, self.applier, state, system, self._load_began, self._load_ended
        )

        # The node's place in the cluster
        self.events = Events(host, callbacks, system)
        self.roles = Roles(self.applier, self._role_changed)
        self.clocks = Clocks(host, loop, link, versions, self._update_serving, system)
        self.expiry = Expiry(loop, store, self.proposer, self.clocks.now_ms)
        self.availability = Availability(
            loop,
            state,
            self.roles,
            versions,
            self.clocks,
            self.monitor,
            self.stall,
            self.reader,
            sweep_soon,
            owner,
            on_update=lambda: self.machine_writes.wake(),
        )
        self._repair = Repair(host, loop, settings, self)

        # The writes of machines, and their time limits
        self.supervisor, self.watchdog = self._make_time_limits(settings, system)
        self.machine_writes = MachineWriteDriver(
            host,
            loop,
            system,
            state,
            self.pipeline,
            self.proposer,
            self.applier,
            self.reader,
            self.supervisor,
            versions.rollout,
            make_failure=self.dispatch_table.make_failure,
            may_execute=self.availability.may_compute,
            log_time_ms=self.clocks.now_ms,
            apply_soon=self.resume_log,
        )
        self.takeover = Takeover(
            host,
            self.proposer,
            link,
            self.roles,
            self.availability,
            self.events,
            # A node that is in a slow call sends the note BUSY, which `Takeover` receives so as not
            # to mistake that node for a hung leader. `handoff` needs the news too: in a rollout, it
            # waits for a newer node to execute a batch, and must then wait longer.
            on_busy=self.machine_writes.handoff.extend_pause,
            catch_up=self.reader.catch_up,
        )

        # These drive all the others.
        self.turn = self.read_queue.sink = Turn(loop, system, store, self)
        self.flush_replies = self.turn.flush_replies
        self.housekeeping = Housekeeping(host, loop, settings, self, self._repair, sweep_soon)
        # The census asks the other nodes how many subscribers they have.
        store.channels.census = Census(loop, store.channels, self._census_peers, link.send_note)

    def _make_time_limits(
        self, settings: Settings, system: System
    ) -> tuple[CallSupervisor, Watchdog]:
        """Build the parts that deal with a machine's call that hangs or crashes.

        `WriteWatch` and `ReadWatch` show the watchdog's thread which write or read is running. The
        supervisor records the running call in a file, the *mark*, so that the call can be blamed
        after a crash. The watchdog uses `clear_mark` to spare one that has only stopped in a
        debugger.
        """
        host = self._host
        executor = self.versions.executor
        writes = WriteWatch(host, self.link, system, self.proposer.pipeline_is_busy)
        reads = ReadWatch(settings, executor, self.runs_replicated)
        supervisor = CallSupervisor(
            host,
            settings,
            executor,
            self.link,
            writes,
            reads,
            lambda: self.roles.reported.term,
            system,
        )
        executor.guard_with(supervisor)
        return supervisor, Watchdog(host, settings, system, writes, reads, supervisor.clear_mark)

    # Callbacks for the parts, about writes and the agreement

    def _send_to_leader(self, start: int, batch: NumberedBatch) -> None:
        self.machine_writes.send_to_leader(start, batch)

    def _answer_machine_write(self, node: object, words: Words) -> object:
        return self.applier.answer_machine_write(words)

    def _entry_skipped(self, head: Header, header: ResultHeader | None) -> None:
        """Tell the pipeline that an entry had no effect, as when its results were stale."""
        self.machine_writes.entry_skipped(head, header)

    def runs_replicated(self) -> bool:
        """Whether a replicated command is running, rather than a read on this node alone."""
        # The applier sets this bit of `position` while it runs a read between an entry's writes.
        return self.applier.applying and not self.applier.position & PIGGYBACKED

    def _version_owner(self, system: System) -> VersionOwner:
        """Return the callbacks through which `Versions` reaches the other parts.

        `Versions` regularly announces our program to the other nodes, and passes the announcement
        through `describe` first. That adds how far our wall clock is ahead of the log's, how full
        our memory is, and when we started. That time only lets the others notice a restart, so it
        need not equal `self.started_ms`.
        """
        started_ms = system.wall_ms()
        return VersionOwner(
            write_ahead=self._write_ahead,
            send_note=self.link.send_note,
            update_loading=self._update_loading,
            update_serving=self._update_serving,
            agreement_changed=self._agreed,
            peer_memory_changed=lambda: self.memory.check(),
            is_loading=lambda: self.state.is_loading,
            save_copy=lambda saved, path: self.saving.save_copy(saved, path),
            describe=lambda it: it._replace(
                shift_ms=self.clocks.shift_ms, memory=self.memory.fill, started_ms=started_ms
            ),
            new_seed=system.new_seed,
        )

    def _update_loading(self) -> None:
        self.availability.update_loading()

    def _update_serving(self) -> None:
        self.availability.update_serving()

    def resume_log(self) -> None:
        self.turn.drain_soon()

    def _write_ahead(self, words: list[object]) -> None:
        """Propose a system command for `Versions`, ahead of the clients' unsent writes.

        It normally goes through the proposer, which drops it if it cannot be sent in time, and
        otherwise resends it until it is applied exactly once.
        `propose_control` bypasses the proposer, but may lose or repeat the command. So we use that
        only where the proposer cannot get the command through:

        - Below LEVEL_MIN, the proposer sends nothing at all, not even the agreement that would
          raise the level.
        - While the monitor is undecided, this node executes no writes of machines. A session's
          batches apply in order, so one such write that is already sent would block a change of the
          agreement (AGREEMENT_ENTRIES) until the difference is settled.

        An agreement survives both risks. `Versions` proposes it again if it is lost, and it names
        the agreement that it replaces, so a second copy is out of date.
        """
        is_urgent = self.monitor.is_undecided and words[0] in AGREEMENT_ENTRIES
        if self._host.store.level < LEVEL_MIN or is_urgent:
            self.link.propose_control(words)
        else:
            self.proposer.write_ahead(words, SYSTEM_TARGET)

    def _agreed(self) -> None:
        """React to a new agreement on what commands mean, which may release held writes."""
        self.clocks.agreed()
        # The proposer may have been stopped only because the level was too low. We decide that
        # again once the current entry has been applied.
        if self._host.store.level >= LEVEL_MIN and not self.proposer.serving:
            self._loop.call_soon(self._level_rose)

    def _level_rose(self) -> None:
        """Start the proposer if it may send now, and have the owner check whether we are ready."""
        self.availability.update_serving()
        self._owner.role_changed()

    # For the owner

    @property
    def role(self) -> RoleStatus:
        """The node's role, which is "leader" only once an entry of the term is applied."""
        return self.roles.current

    def begin(self) -> None:
        """Start consensus. The owner's `open` is called later, once the data are loaded."""
        with self._host.data_lock:
            self._host.store.clear()  # only the log and snapshots define the data
            self._replaced()
        self.versions.refresh()  # scans the program's handlers
        self.housekeeping.begin()
        self.supervisor.open()  # looks for a call in which the previous process has crashed
        self._start_consensus()

    def reset_stats(self) -> None:
        self.read_queue.reset_stats()
        self.dispatch_table.reset_stats()
        self.dispatch_table.failures.clear()
        self.machine_writes.times.clear()
        self.proposer.refused.reset()
        self.proposer.flow.commits.reset()
        self.events.callbacks.failures = 0

    # Messages from consensus

    def _start_consensus(self) -> None:
        events = ConsensusEvents(
            ready=self._ready,
            role=self._role,
            resend=self._resend,
            done=self.link.requests.done,
            log=partial(log_line, self._host),
            fatal=lambda status, text: self.state.fail(text, status),
            records=self.turn.drain,
            ended=self._ended,
            peer_message=self._receive,
            snapshot=self.saving.ask,
            compute=self.machine_writes.batch_arrived,
        )
        self.link.begin(events)

    def _ready(self, ready: Ready) -> None:
        """Begin a session with a consensus process that has opened its log, and catch up."""
        consensus = self.link.process
        self.link.cluster = ready.cluster
        if ready.cluster:  # the cluster's id, or 0 before the node has joined
            self.versions.begin(ready.cluster)
        self.applier.incarnation = ready.incarnation
        if self.monitor.running_digest.every:  # digests are on
            self.outcomes.open(ready.incarnation, ready.snapshot_index)
            self.applier.check_with(self.outcomes)

        self.turn.consensus_started()
        self.saving.known(ready.snapshot_index)
        # The shortcut lets the program's own threads put a batch into consensus' shared memory, and
        # wake it through a file descriptor.
        shortcut = None if consensus is None else consensus.shortcut
        self.proposer.new_session(ready.start, consensus, shortcut)

        if ready.snapshot_path and ready.snapshot_index > self.applier.index:
            self.loader.load(ready.snapshot_path, consensus)
        else:
            self._follow_log(consensus)

    def _follow_log(self, consensus: Consensus | None) -> None:
        """The snapshot, if any, is loaded: ask `consensus` for the log after it."""
        # Consensus may have been restarted during the load. The new process gets its own `_ready`.
        if consensus is not None and consensus is self.link.process:
            consensus.applied(self.applier.index)
        self.turn.drain_soon()
        if not self.state.started.done():
            self.events.callbacks.notify("on_start")
            self._owner.open()

    def _role(self, now: RoleStatus) -> None:
        self.machine_writes.role_reported(now.role == "leader")
        self.roles.report(now)

    def _role_changed(self, before: RoleStatus, now: RoleStatus) -> None:
        """Tell the parts of the role that the node now shows, which may be the same as before.

        `now` is the very object that consensus has reported, unless this node is a *pending*
        leader: one that is elected, but has not yet applied an entry of its term. Then `now` is a
        copy with the same `serving` but the previous role, or "candidate" if that was "leader". So
        `now is reported` and `now.role == reported.role` both mean "not pending". While the role is
        pending, `turn` has `Roles` check again after applying entries.

        The order matters: `availability` goes by the state of `clocks`, and the owner and the
        program's callbacks must find the parts already updated.
        """
        reported = self.roles.reported
        self.turn.set_role_pending(now.role != reported.role)
        leads = now.role == "leader" and now.serving
        # A cluster that was founded since we started has no old log, and gets the newest level.
        self.versions.lead(leads, self.applier.founded_ms >= self.started_ms)
        # The log's clock stands still while the whole cluster is down. A new leader must add that
        # downtime before it serves, or clients would see keys that should have expired. Followers
        # need not wait, and `clocks` takes a pending leader for a follower, since `leads` is False.
        # So we tell `clocks` that a pending leader does not serve. A node that is current is
        # exempt, because it has already served with the cluster's time.
        knows_time = self.availability.is_current or now is reported
        self.clocks.role_changed(leads, now.serving and knows_time)
        self.availability.role_changed()
        self.expiry.lead(leads)
        self.memory.lead(leads, now.leader_nid)

        self._owner.role_changed()
        self.events.role_changed(before, now, now is reported)
        if before.serving and not now.serving:
            # We no longer see other nodes' writes, so clients must drop the keys that they cache.
            self._host.store.changes.tracking.forget()
        self.turn.flush_soon()

    def _resend(self) -> None:
        """Repeat everything that consensus may have lost in a change of leader or link."""
        self.machine_writes.resend()
        self.proposer.resend()
        self.read_queue.ask_again()

    def _receive(self, nid: str, note: bytes) -> None:
        """Route a note from another node's serving process."""
        # Reports of digests go straight to the monitor. Other parts return True for their own
        # notes.
        if not note.startswith(REPORT_PREFIX):
            census = self._host.store.channels.census
            for part in (self.takeover, self.supervisor, self.versions, census):
                if part is not None and part.receive(nid, note):
                    return
        self.monitor.receive(nid, note)

    def _ended(self, how: str) -> None:
        """The consensus process is gone. Apply what it committed, fail the rest, and restart it."""
        consensus = self.state.consensus
        self.state.consensus = None
        if consensus is None:
            return

        # Apply first, so that committed writes get their real answers instead of UNCERTAIN.
        self.turn.drain_rest(consensus)
        self.turn.forget()
        # `turn.forget` and `drop_session` must both precede `consensus.close`, which frees the
        # shared memory. The turn's records point into that memory, and until the session is
        # dropped, a thread of the program may write to it through the shortcut.
        self.proposer.drop_session()
        consensus.kill()
        consensus.close()
        self.link.requests.drop()
        self.read_queue.hold()  # reads are safe to repeat, so they wait for the next process

        if self.state.is_stopping:
            self._owner.ended()
            return
        # Until the new process reports a role, we know no leader and do not serve.
        self._role(RoleStatus("joining", self.role.term, "", "", False))
        self.flush_replies()
        if self.state.has_failed:
            return

        # This schedules the restart, or returns the reason for giving up.
        text = self.link.restarts.ended(how)
        if text is not None:
            self.state.fail(text, 1)
        else:
            gone = f"consensus process {consensus.pid} ended ({how}); starting it again"
            self._host.log_error(gone)
            self.events.note(gone)

    # Callbacks for the parts, about peers and failures

    def _census_peers(self) -> list[str]:
        """Return the peers to ask for subscriber counts.

        The list is empty inside a transaction or a handler, which cannot wait for their answers.
        """
        is_nested = self.applier.applying or self.reader.reading
        return [] if is_nested else [*self.versions.peers.recent()]

    def _membership(self) -> None:
        members = self.applier.members
        self.monitor.members(members)
        self.versions.members(members)
        self.clocks.voters = sum(member.role == "voter" for member in members.members)
        self.read_queue.set_voters(self.clocks.voters)
        self.events.members_changed(members)
        self._host.store.channels.is_only_member = len(members.members) == 1

    def apply_failed(self, error: Exception) -> None:
        """Stand still before an entry that this program cannot run. Other errors are fatal."""
        index = self.applier.index
        if isinstance(error, CannotApply):
            self.applier.resume_after(error.index - 1)
            self.stall.begin(error)
            self.availability.update_loading()
        elif isinstance(error, NodeFailure):
            self.state.fail(str(error), 1)
        else:
            logger.error("applying the log failed after entry %d", index, exc_info=error)
            self.state.fail(f"applying the log failed after entry {index}: {error!r}", 1)

    def _go_on(self) -> None:
        """Resume after an apply stall."""
        self.availability.update_loading()
        self.turn.drain()

    def _halt(self) -> None:
        """The data are wrong: no answer that is under way may leave."""
        # The monitor marks itself undecided right after this call, if it has not yet done so. From
        # then on, `availability` keeps this flag set.
        self.reader.gate.loading = True
        self.proposer.sweep(math.inf)  # fails all pending writes, as if their time were up
        self.monitor.stop()
        self._owner.halt()

    # Snapshots

    def _load_began(self, path: str) -> None:
        """Hold clients back, because the snapshot at `path` is about to replace the data."""
        self.saving.writer.measure(path)  # records the size of the newest snapshot
        self._owner.entries_skipped()
        self.availability.begin_load()

    def _load_ended(self, consensus: Consensus | None) -> None:
        """Bring the parts up to date with a loaded snapshot, and go on with the log.

        `consensus` is the process that offered it. `update_loading` lets clients in again, so it
        must come after the load and the stall have ended, and the users and settings are renewed.
        """
        self.state.is_loading = False
        self.stall.end()
        self.monitor.forget()  # its comparisons were about the old data
        self.dispatch_table.waits.all_touched()  # any key that a BLPOP awaits may have changed
        self._replaced()
        shared_settings.adopt(cast(AdminHost, self._host))  # the settings that the snapshot holds
        self.events.note(f"loaded the snapshot of entry {self.applier.index}")
        self.saving.loaded()
        self.availability.update_loading()
        self._follow_log(consensus)

    def _replaced(self) -> None:
        """Tell the observers of changes that all data are new, and reread the ACL users."""
        self._host.store.changes.on_replaced()
        self._host.store.databases.users.refresh()

    def _snapshot_taken(self, index: int) -> None:
        self.outcomes.snapshot_taken(index)
        self.events.snapshot_taken(index)

    # Stopping

    def refuse_unsent(self, error: RaftException) -> None:
        """Answer every read, and every write that has not left this node, with `error`."""
        self.proposer.refuse_unsent(error)
        self.read_queue.refuse_all(error)
        self.reader.go_on(error)  # fails the reads that were waiting for a load to end
        self._owner.resume()  # sends the commands that are held at the gate through it again

    def drop_consensus(self) -> None:
        """Kill consensus, and fail everything that depends on it."""
        self.stall.end()
        self.versions.lead(False, False)
        self.memory.stop()
        self.housekeeping.sweep_soon.cancel()
        self.saving.stop()
        self.outcomes.close()
        self.supervisor.close()
        self.link.requests.drop()
        self.proposer.drop_session(Uncertain("the node stopped; the write may have happened"))
        self.turn.forget()
        consensus = self.state.consensus
        self.state.consensus = None
        if consensus is not None:
            consensus.kill()
            consensus.close()
