"""This node's replica of one Raft group: the link to consensus, the applied log and the data.

`Replica` passes on the events that concern several subsystems, so that none serves half-loaded data
or uses a dead consensus process. Clients belong to the `ReplicaOwner`.

A replica's life
--------------
1. The owner calls `begin`, which starts consensus.
2. Consensus opens its files, and we get `_ready`.
3. If there is a snapshot that is newer than our data, the loader calls `load_began`, reads it
   over many turns, and calls `load_ended`. It does the same for a later one from another node.
4. `_follow_log` asks for the entries after that. The first time, it lets clients connect.
5. If consensus dies, `_ended` keeps the data and restarts it, which leads to step 2.
6. To stop, the owner calls `begin_leaving`, and then `retire`.
"""

import asyncio
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Protocol

from pyraft_fast._base.serialization import unpackb
from pyraft_fast._commands.variants import Variant
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.notes import NoteKind, kind_of
from pyraft_fast._ipc.pipe import Ready, RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._native._entry import Header
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.bounds import SWEEP_SECONDS
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.cluster.cards import Cards
from pyraft_fast._server.cluster.census import Census
from pyraft_fast._server.consensus import Consensus, ConsensusEvents
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.host import Host, log_line
from pyraft_fast._server.link.link import Link, Spawn
from pyraft_fast._server.memory.limit import MemoryOwner
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.housekeeping import Housekeeping
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.machines import MachineSubsystem
from pyraft_fast._server.replica.memory import MemorySubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.readiness import Readiness
from pyraft_fast._server.replica.subsystem import ReplicaContext, RoleChange, Subsystem
from pyraft_fast._server.replica.sweeper import Sweeper
from pyraft_fast._server.replica.turn import Turn
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._server.upgrades.agreement import Program
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast._store.rules import COMPUTED_WRITES
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words
from pyraft_fast.errors import ProtocolError, RaftException, Uncertain
from pyraft_fast.future import Future

logger = get_logger(__name__)

type Receiver = Callable[[str, bytes], None]  # takes the sender's id and a note


class ReplicaOwner(MemoryOwner, Protocol):
    """The object that runs the replica and has its clients: `process.service.NodeService`."""

    def open(self) -> None:
        """The data are loaded for the first time, so clients may connect."""

    def role_changed(self) -> None:
        """`Replica.role` or `proposer.serving` may have changed, and so the node's readiness."""

    def caught_up_changed(self) -> None:
        """The node has caught up with the log, or has fallen behind."""

    def resume(self) -> None:
        """Go on with the clients whose commands had to wait."""

    def entries_skipped(self) -> None:
        """A snapshot is being loaded, so subscribers will miss the entries that it covers."""

    def halt(self) -> None:
        """The data are wrong. Drop all answers that have not left."""

    def ended(self) -> None:
        """Consensus has exited during a shutdown."""


class Replica:
    """Builds the subsystems, and keeps them in step. Other threads may only read its attributes.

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
        connection_commands: Sequence[Variant],
        owner: ReplicaOwner,
        system: System,
        make_snapshot_writer: Callable[..., SnapshotWriter],
    ) -> None:
        self._host = host
        self._loop = loop
        self._owner = owner
        self.started_ms = system.wall_ms()
        host.command_gate.reset(loop.time)
        host.store.changes.choose_events(settings.notify_events)

        sweep_soon = DeferredCall(loop, self._sweep, SWEEP_SECONDS)
        state = self.state = ReplicaState(host)
        link = self.link = Link(loop, spawn, state, sweep_soon)
        context = self.context = ReplicaContext(
            host, settings, loop, system, state, link, sweep_soon, []
        )

        agreement = self.agreement = AgreementSubsystem(context, connection_commands, self)
        checks = self.checks = CheckSubsystem(context, agreement, self)
        paths = self.paths = PathSubsystem(context, agreement, checks, self)
        log = self.log = LogSubsystem(context, agreement, checks, paths, make_snapshot_writer, self)
        cluster = self.cluster = ClusterSubsystem(
            context, agreement, checks, paths, log, callbacks, self
        )
        memory = self.memory = MemorySubsystem(context, agreement, paths, cluster, owner)
        machines = self.machines = MachineSubsystem(
            context, agreement, paths, log, cluster, self.resume_log
        )
        self._subsystems: Sequence[Subsystem] = (
            agreement,
            checks,
            paths,
            log,
            cluster,
            memory,
            machines,
        )

        self.turn = Turn(
            context, agreement, checks, paths, log, cluster, memory.expiry, machines.driver
        )
        self.flush_replies = self.turn.flush_replies
        paths.read_queue.attach(self.turn)
        paths.proposer.attach_pipeline(machines.driver.send_to_leader, self.turn.run_machine_writes)
        self._sweeper = Sweeper(
            context,
            paths,
            log.applier,
            cluster.clocks,
            checks.monitor,
            machines.leader_watch,
            self.flush_replies,
        )
        self.readiness = Readiness(context, agreement, checks, paths, log, cluster, memory)
        self._housekeeping = Housekeeping(context, paths)
        self.cards = Cards(
            settings.http or "",
            bool(settings.tls_port),
            machines.driver.times,
            link.send_note,
            loop.time,
        )
        channels = host.store.channels
        census = Census(loop, channels, self._census_peers, link.send_note)
        channels.attach_census(census)
        self._receivers = self._route_notes(census)

    def _route_notes(self, census: Census) -> dict[NoteKind, Receiver]:
        """Name the receiver of each kind of note. It raises ProtocolError for a malformed one."""
        monitor, supervisor = self.checks.monitor, self.machines.supervisor
        versions = self.agreement.versions
        return {
            NoteKind.DIGEST_REPORT: monitor.receive,
            NoteKind.DIGEST_REQUEST: monitor.receive,
            NoteKind.DIGEST_REPLY: monitor.receive,
            NoteKind.STUCK: monitor.peers.receive,
            NoteKind.PROGRAM: self.agreement.receive_program,
            NoteKind.OUTLINE: versions.announcer.receive_outline,
            NoteKind.CENSUS_QUESTION: census.receive_question,
            NoteKind.CENSUS_ANSWER: census.receive_answer,
            NoteKind.CARD: self.cards.receive,
            NoteKind.LEADER_WATCH: self.machines.leader_watch.receive,
            NoteKind.RUNNING_CALL: supervisor.receive_running_call,
            NoteKind.VERDICTS: supervisor.suspects.receive,
        }

    # For the owner

    @property
    def role(self) -> RoleStatus:
        """The node's role, which is "leader" only once an entry of the term is applied."""
        return self.cluster.roles.current

    def begin(self) -> None:
        """Start consensus. The owner's `open` is called later, once the data are loaded."""
        self.log.clear()
        for subsystem in self._subsystems:
            subsystem.begin()
        self._housekeeping.begin()
        self._start_consensus()

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        """Do the periodic work. `peers` has the other nodes' status from consensus."""
        # The agreement comes after the memory, because its announcement says how full we are.
        agreement, checks, paths, log, cluster, memory, machines = self._subsystems
        for subsystem in checks, paths, cluster, log, memory, agreement, machines:
            subsystem.second_passed(peers)
        self._housekeeping.second_passed()
        self.cards.second_passed(peers)

    def status_received(self, status: dict[str, Any]) -> None:
        """Consensus has sent the status for which the owner asks every second."""
        self.readiness.second_passed(status)
        self.cluster.status_received(status, self.readiness.is_replaying)

    def info(self) -> dict[str, Any]:
        """Return the subsystems' fields for INFO."""
        return {name: value for one in self._subsystems for name, value in one.info().items()}

    def figures(self) -> dict[str, Any]:
        """Return the subsystems' figures for monitoring."""
        return {name: value for one in self._subsystems for name, value in one.figures().items()}

    def settings_changed(self) -> None:
        for subsystem in self._subsystems:
            subsystem.settings_changed()

    def reset_stats(self) -> None:
        for subsystem in self._subsystems:
            subsystem.reset_stats()

    def refuse_unsent(self, error: RaftException) -> None:
        """Fail all commands with `error`, except for the writes that have left this node."""
        self.paths.refuse_unsent(error)
        self._owner.resume()  # sends the commands that are held at the gate through it again

    def refuse_all(self, error: RaftException, sent_error: RaftException) -> None:
        """Like `refuse_unsent`, but first fail the writes that have left, with `sent_error`."""
        self.paths.proposer.drop_session(sent_error)
        self.refuse_unsent(error)

    def refuse_rest(self, error: RaftException) -> None:
        """Refuse unsent commands, and then any that were waiting behind them.

        No client may still wait for a sent write. Its replies would be out of order, and the loop
        below would never end, since such a write cannot be refused.
        """
        is_awaited = True
        while is_awaited:
            self.refuse_unsent(error)
            self.flush_replies()
            is_awaited = self.paths.is_awaited()  # a refusal lets the next pipelined commands in

    def begin_leaving(self) -> None:
        for subsystem in self._subsystems:
            subsystem.begin_leaving()

    def apply_remaining(self) -> None:
        self.turn.apply_remaining()

    def retire(self, error: RaftException) -> None:
        self.drop_consensus()  # answers the sent writes with UNCERTAIN
        self.refuse_rest(error)
        self.checks.monitor.stop()  # drops replies that wait for other nodes to confirm our data
        self.cluster.retire()

    def drop_consensus(self) -> None:
        """Kill consensus, and fail everything that depends on it."""
        for subsystem in self._subsystems:
            subsystem.stop()
        self.context.sweep_soon.cancel()
        self.link.requests.drop()
        self.paths.proposer.drop_session(Uncertain("the node stopped; the write may have happened"))
        self.turn.forget()
        if (consensus := self.state.detach_consensus()) is not None:
            consensus.kill()
            consensus.close()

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
            note=self._receive,
            report=self.checks.monitor.receive,
            snapshot=self.log.saving.ask,
            compute=self.machines.driver.batch_arrived,
        )
        self.link.begin(events)

    def _ready(self, ready: Ready) -> None:
        """Begin a session with a consensus process that has opened its log, and catch up."""
        consensus = self.link.process
        self.link.opened(ready)
        self.turn.consensus_started()
        for subsystem in self._subsystems:
            subsystem.consensus_ready(ready)

        if ready.snapshot_path and ready.snapshot_index > self.log.applier.index:
            self.log.loader.load(ready.snapshot_path, consensus)
        else:
            self._follow_log(consensus)

    def _follow_log(self, consensus: Consensus | None) -> None:
        """The snapshot, if any, is loaded: ask `consensus` for the log after it."""
        # Consensus may have been restarted during the load. The new process gets its own `_ready`.
        if consensus is not None and consensus is self.link.process:
            consensus.applied(self.log.applier.index)
        self.turn.drain_soon()
        if not self.state.started.done():
            self.cluster.events.callbacks.notify("on_start")
            self._owner.open()

    def _role(self, now: RoleStatus) -> None:
        self.machines.driver.role_reported(now)
        self.cluster.roles.report(now)

    def _resend(self) -> None:
        """Repeat everything that consensus may have lost in a change of leader or link."""
        self.machines.driver.resend()
        self.paths.proposer.resend()
        self.paths.read_queue.ask_again()

    def _receive(self, nid: str, note: bytes) -> None:
        """Route a note from another node's serving process."""
        try:
            if (kind := kind_of(note)) in self._receivers:
                self._receivers[kind](nid, note)
            else:
                unpackb(note)  # a newer release has more kinds, so only nonsense gets a warning
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)

    def _ended(self, how: str) -> None:
        """The consensus process is gone. Apply what it committed, fail the rest, and restart it."""
        consensus = self.state.detach_consensus()
        if consensus is None:
            return

        # Apply first, so that committed writes get their real answers instead of UNCERTAIN.
        self.turn.drain_rest(consensus)
        self.turn.forget()
        # `turn.forget` and `drop_session` must both precede `consensus.close`, which frees the
        # shared memory. The turn's records point into that memory, and until the session is
        # dropped, a thread of the program may write to it through the shortcut.
        self.paths.proposer.drop_session()
        consensus.kill()
        consensus.close()
        self.link.requests.drop()
        self.paths.read_queue.hold()  # reads are safe to repeat, so they wait for the next process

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
            self.cluster.events.note(gone)

    # Events from the subsystems. Their `...Owner` protocols describe these methods.

    def role_shown(self, before: RoleStatus, now: RoleStatus) -> None:
        is_pending = now.role != self.cluster.roles.reported.role
        is_young = self.log.applier.founded_ms >= self.started_ms
        self.turn.set_role_pending(is_pending)
        for subsystem in self._subsystems:
            subsystem.role_changed(RoleChange(before, now, is_pending, is_young))

        # The owner and the program's callbacks must find all subsystems already updated.
        self._owner.role_changed()
        self.cluster.events.role_changed(before, now, is_final=not is_pending)
        if before.serving and not now.serving:
            # We no longer see other nodes' writes, so clients must drop the keys that they cache.
            self._host.store.changes.tracking.forget()
        self.turn.flush_soon()

    def members_applied(self) -> None:
        for subsystem in self._subsystems:
            subsystem.members_changed(self.log.applier.members)

    def load_began(self, path: str) -> None:
        self.log.saving.writer.measure(path)  # records the size of the newest snapshot
        self._owner.entries_skipped()
        self.cluster.availability.begin_load()

    def load_ended(self, consensus: Consensus | None) -> None:
        self.state.end_load()
        for subsystem in self._subsystems:
            subsystem.snapshot_loaded()
        self._follow_log(consensus)

    def snapshot_taken(self, index: int) -> None:
        self.checks.outcomes.snapshot_taken(index)
        self.cluster.events.snapshot_taken()

    def agreement_changed(self) -> None:
        self.cluster.clocks.agreed()
        self.log.agreement_changed()
        # The proposer may have been stopped only because the level was too low. We decide that
        # again once the current entry has been applied.
        if self._host.store.level >= LEVEL_MIN and not self.paths.proposer.serving:
            self._loop.call_soon(self._level_rose)

    def _level_rose(self) -> None:
        self.update_serving()
        self._owner.role_changed()

    def stall_ended(self) -> None:
        self.update_loading()
        self.turn.drain()

    def data_differ(self) -> None:
        self.cluster.repair.differs()

    def data_are_wrong(self) -> None:
        # The monitor marks itself undecided right after this call, if it has not yet done so. From
        # then on, `availability` keeps this flag set.
        self._host.command_gate.set_loading(True)
        self.paths.proposer.sweep(math.inf)  # fails all pending writes, as if their time were up
        self.checks.monitor.stop()
        self._owner.halt()

    def entry_skipped(self, head: Header, header: ResultHeader | None) -> None:
        self.machines.driver.entry_skipped(head, header)

    def availability_changed(self) -> None:
        self.machines.driver.set_available(self.cluster.availability.may_compute())

    def caught_up_changed(self) -> None:
        self._owner.caught_up_changed()

    def peer_memory_changed(self) -> None:
        self.memory.limit.check()

    # Requests from a subsystem to a later one

    def write_ahead(self, words: list[Any], on_dropped: Callable[[], None] | None = None) -> None:
        """Propose a system command, ahead of the clients' unsent writes.

        The proposer drops it if it cannot be sent in time, and otherwise resends it until it is
        applied exactly once. Below LEVEL_MIN it sends nothing. But the rise waits for a migration
        from below COMPUTED_WRITES, so the steps of that bypass the proposer.
        """
        if self._host.store.level < COMPUTED_WRITES:
            self.link.propose_control(words)
        else:
            self.paths.proposer.write_ahead(words, SYSTEM_TARGET, on_dropped)

    def propose_agreement(self, *commands: list[Any]) -> None:
        """Like `write_ahead`, but also gets through while the digests are undecided.

        This node then executes no writes of machines. A session's batches apply in order, so one
        such write that is already sent would block the agreement until the difference is settled.

        `propose_control` may lose or repeat an entry, and an agreement survives both. `Negotiator`
        proposes it again if it is lost, and it names the agreement that it replaces, so a second
        copy is out of date.
        """
        if self._host.store.level < LEVEL_MIN or self.checks.monitor.is_undecided:
            self.link.propose_control(*commands)
        else:
            for words in commands:
                self.write_ahead(words)

    def send_note(self, nid: str, note: bytes) -> None:
        self.link.send_note(nid, note)

    def describe(self, program: Program) -> Program:
        shift_ms, fill = self.cluster.clocks.shift_ms, self.memory.limit.fill
        return program._replace(shift_ms=shift_ms, memory=fill, started_ms=self.started_ms)

    def can_save_now(self) -> bool:
        return self.log.saving.is_free

    def save_copy(self, saved: Future, path: str) -> bool:
        return self.log.saving.save_copy(saved, path)

    def answer_machine_write(self, node: object, words: Words) -> object:
        return self.log.applier.answer_machine_write(words)

    def find_data(self, error: CannotApply) -> None:
        self.cluster.reload.poll(error)

    def update_loading(self) -> None:
        self.cluster.availability.update_loading()

    def update_serving(self) -> None:
        self.cluster.availability.update_serving()

    def resume_senders(self) -> None:
        self._owner.resume()

    def resume_log(self) -> None:
        self.turn.drain_soon()

    def _sweep(self) -> None:
        self._sweeper.sweep()

    def _census_peers(self) -> list[str]:
        """Return the peers to ask for subscriber counts.

        The list is empty inside a transaction or a handler, which cannot wait for their answers.
        """
        is_nested = self.log.applier.applying or self.paths.reader.reading
        return [] if is_nested else [*self.agreement.versions.announcer.peers.recent()]
