"""This node's replica of one Raft group: the link to consensus, the applied log and the data.

It builds the parts and handles what is rare: changes of role, snapshots and failures. If the
consensus process dies, it is restarted and the data are kept. What happens for every entry is in
`turn`. Clients belong to the `ShardOwner`.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._commands.admin import shared_settings
from pyraft_fast._commands.data.once import Once
from pyraft_fast._commands.notifications.census import Census
from pyraft_fast._commands.spec import Commands
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.agreement import SYSTEM_OFFSET
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import Computed, Ready, RoleStatus, Uncomputed
from pyraft_fast._ipc.system import System
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.divergence.guard import Guard
from pyraft_fast._server.divergence.outcomes import OutcomeLog
from pyraft_fast._server.divergence.repair import Repair
from pyraft_fast._server.host import Host, log_line
from pyraft_fast._server.replica import clocks, turn
from pyraft_fast._server.replica.apply import Applier, NodeFailure
from pyraft_fast._server.replica.consensus_link import Consensus, ConsensusEvents, ConsensusRequest
from pyraft_fast._server.replica.eviction import Evictor
from pyraft_fast._server.replica.expiry import Expiry
from pyraft_fast._server.replica.memory import Memory
from pyraft_fast._server.replica.propose import SWEEP_SECONDS, Proposer
from pyraft_fast._server.replica.reader import Reader
from pyraft_fast._server.replica.reads import ReadQueue
from pyraft_fast._server.replica.requests import Requests
from pyraft_fast._server.replica.restarts import Restarts
from pyraft_fast._server.replica.roles import NO_ROLE, callbacks_of, line_of, shown
from pyraft_fast._server.replica.rounds import Barrier
from pyraft_fast._server.replica.rows import Rows
from pyraft_fast._server.replica.stage import Stage
from pyraft_fast._server.replica.takeover import Takeover
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._server.upgrades import apply_stall
from pyraft_fast._server.upgrades.agreement import Program
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._server.upgrades.versions import VersionOwner, Versions
from pyraft_fast.errors import ClusterDown, RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future

logger = logging.getLogger(__name__)

JOB_PAUSE_SECONDS: Final = 0.005  # between steps, about as long as one takes
RECENT_MAX: Final = 50

Spawn = Callable[[asyncio.AbstractEventLoop, ConsensusEvents], Consensus]


class ShardOwner(Protocol):
    """The service, as its shard sees it."""

    def open(self) -> None: ...
    def role_changed(self) -> None: ...
    def currency_changed(self) -> None: ...
    def entries_skipped(self) -> None: ...
    def resume(self) -> None: ...
    def halt(self) -> None: ...
    def ended(self) -> None: ...


class Shard(VersionOwner):
    """Loop thread only. Other threads may read its attributes."""

    def __init__(
        self,
        host: Host,
        settings: Settings,
        callbacks: Callbacks,
        loop: asyncio.AbstractEventLoop,
        spawn: Spawn,
        about_connections: Commands,
        owner: ShardOwner,
        system: System,
        make_snapshot_writer: Callable[..., SnapshotWriter],
    ) -> None:
        self.system = system
        self.host, self.settings = host, settings
        self.loop = loop
        self.callbacks = callbacks
        self._spawn = spawn
        self._owner = owner
        self.gate = host.store.databases.gate
        self.gate.reset(loop.time)
        self.turn = turn.Turn(loop, system)
        self.settle, dirty = self.turn.settle, self.turn.dirty
        self.arm = DeferredCall(loop, self._sweep, SWEEP_SECONDS)  # a check for overdue commands
        self._jobs_soon = DeferredCall(loop, self._run_jobs, JOB_PAUSE_SECONDS)
        self.versions = Versions(host, loop, self, settings.folder, system.disk)
        self.versions.accepts_changes = settings.accept_changes
        self.versions.databases = settings.databases
        self.rows = Rows(host, self.versions, about_connections)
        host.store.changes.choose_events(settings.notify_events)
        self.proposer = Proposer(loop, dirty, owner.resume, self.arm)
        self.read_queue = ReadQueue(loop, self.turn, dirty, settings.reads, self.arm, system)
        self.reader = Reader(host, self.proposer, self.read_queue, self.rows.stopwatch)
        self.guard = Guard(host, settings.digests, loop, self, settings.folder, system.disk)
        self.stall = apply_stall.ApplyStall(host, loop, self.versions, self)
        self.outcomes = OutcomeLog(host, loop, settings, self.versions, self.stall, system.disk)
        self.reader.holder = self.guard.holder
        self.applier = Applier(
            host, self.rows, self.proposer, self.read_queue, dirty, self._membership,
            self.guard.track, self.versions.foreign, lambda: self.versions.has_new_others, system,
        )  # fmt: skip
        host.store.databases.once = Once(host.store, self.applier.run_wrapped)
        self.stage = Stage(host, loop, self.applier, self.reader, self.rows.failures, self)
        self._takeover = Takeover(loop, self.proposer, self, system, self.stage.extend_pause)
        self.computing = self._takeover.computing
        self.clocks = clocks.Clocks(host, loop, self, system)
        self.expiry = Expiry(loop, host.store, self.proposer, self.clocks.now_ms)
        evictor = Evictor(host.store, self.proposer, self.versions.need, system.wall_ms())
        self.memory = Memory(host, loop, settings, evictor, self.versions, system)
        self.saving = SnapshotScheduler(
            loop, settings, host.store, self.rows, self.applier, self, system, make_snapshot_writer
        )
        self.census = Census(loop, host.store.channels, self._census_peers, self.send_note)
        host.store.channels.census = self.census
        self.requests = Requests(loop, self.arm)
        self.restarts = Restarts(loop, self._start_consensus)
        self.recent: deque[tuple[float, str]] = deque(maxlen=RECENT_MAX)  # (epoch, what happened)
        self._named: list[str] = []  # the members last recorded in `recent`
        self.role = self._reported_role = NO_ROLE
        self.cluster = 0
        self.started_ms = system.wall_ms()
        self.started = Future(("start",))
        self.is_current = False  # it has caught up with the log since its data were replaced
        self._barrier: Barrier | None = None
        self.is_stopping = False
        self.turn.connect(self)

    @property
    def consensus(self) -> Consensus | None:
        """The consensus process, while it runs."""
        return self.turn.consensus

    # Starting

    def begin(self) -> None:
        """Start consensus; `open` is called when it is ready and the data is loaded."""
        with self.host.data_lock:
            self.host.store.clear()  # only the log and snapshots define the data
            self._replaced()
        self.versions.refresh()
        self.repair = Repair(self)
        # Handlers of extra workers run in their own threads, and may leave background jobs.
        self.host.store.background_jobs.wake = partial(
            self.loop.call_soon_threadsafe, self._jobs_soon
        )
        self._start_consensus()

    def _start_consensus(self) -> None:
        events = ConsensusEvents(
            self._ready, self._role, self._resend, self.requests.done,
            partial(log_line, self.host), lambda status, text: self.fail(text, status),
            self.turn.drain, self._ended, self._receive, self.saving.ask, self.stage.add,
        )  # fmt: skip
        try:
            self.turn.consensus = self._spawn(self.loop, events)
        except (OSError, RaftException) as error:
            self.fail(f"the consensus process cannot be started: {error}", 1)

    def _receive(self, nid: str, note: bytes) -> None:
        """Route a note from another node's serving process."""
        if self._takeover.receive(nid, note):
            return
        if not (self.versions.receive(nid, note) or self.census.receive(nid, note)):
            self.guard.receive(nid, note)

    def _census_peers(self) -> list[str]:
        """None inside a transaction or a handler, which cannot wait for answers."""
        is_nested = self.applier.applying or self.reader.reading
        return [] if is_nested else self.versions.reachable(rules.CENSUS)

    def send_note(self, nid: str, note: bytes) -> None:
        """Send a note to the serving side of node `nid`, or of all nodes. It may be lost."""
        if self.consensus is not None:
            self.consensus.digests(nid, note)

    def find_data(self, error: CannotApply) -> None:
        self.repair.reload.poll(error)

    def fetch(self, index: int, nid: str) -> None:
        """Fetch a snapshot with entry `index` from `nid`. With this node's id, go on without."""
        if self._reported_role.role == "leader" and nid != self.host.nid:
            self.ask(Future(("transfer",)), ConsensusRequest("transfer", [""]))
        if self.consensus is not None:
            self.consensus.fetch(index, nid)
        self.turn.drain_soon()  # entries are skipped until it arrives

    def _ready(self, ready: Ready) -> None:
        self.cluster = ready.cluster
        if ready.cluster:
            self.versions.begin(ready.cluster)
        self.applier.incarnation = ready.incarnation
        if self.guard.track.every:
            self.outcomes.open(ready.incarnation, ready.snapshot_index)
            self.applier.check_with(self.outcomes)
        self.turn.has_waiters = False
        self.saving.known(ready.snapshot_index)
        shortcut = None if self.consensus is None else self.consensus.shortcut
        self.proposer.new_session(ready.start, self.consensus, shortcut)
        if ready.snapshot_path and ready.snapshot_index > self.applier.index:
            self.load(ready.snapshot_path, self.consensus)
        else:
            self._loaded(self.consensus)

    def _loaded(self, consensus: Consensus | None) -> None:
        """The snapshot, if any, is loaded: ask `consensus` for the log after it."""
        if consensus is not None and consensus is self.consensus:
            consensus.applied(self.applier.index)
        self.turn.drain_soon()
        if not self.started.done():
            self.callbacks.notify("on_start")
            self._owner.open()

    # Messages to and from consensus

    def _role(self, now: RoleStatus) -> None:
        self._reported_role = now
        self.stage.lead(now.role == "leader")
        self.show_role()

    def show_role(self) -> None:
        """Act on the role that consensus has reported, as far as the applied log allows."""
        before = self.role
        now = self.role = shown(self._reported_role, before, self.applier.term)
        self.turn.is_role_pending = now.role != self._reported_role.role
        leads = now.role == "leader" and now.serving
        self.versions.lead(leads, self.applier.founded_ms >= self.started_ms)
        # A leader that still reads its log is shown as a follower, but nobody tells it the time.
        self.clocks.role_changed(
            leads, now.serving and (self.is_current or now is self._reported_role)
        )
        self.update_serving()
        if self.gate.loading != self._holds_clients:
            self.update_loading()  # what blocks a follower does not block a leader
        self.expiry.lead(leads)
        self.memory.lead(leads, now.leader_nid)
        self._owner.role_changed()
        changed = (before.role, before.term) != (now.role, now.term)
        if changed and now is self._reported_role and now.term:
            self.note(line_of(now))
            self.host.log_info(line_of(now))
        if before.role != now.role:
            for event in callbacks_of(before.role, now.role):
                self.callbacks.notify(event)
        if now.serving and not before.serving:
            self.callbacks.notify("on_ready")
        if before.serving and not now.serving:
            self.host.store.changes.tracking.forget()  # we no longer see other nodes' writes
        self.turn.settle_soon()

    def update_serving(self) -> None:
        """Serve if both the leader and the cluster's time are known."""
        is_settled = self.clocks.is_settled and not self.versions.machines.is_switching
        self.read_queue.set_serving(self.role.serving and is_settled)
        self._let_write()

    def set_clock(self, follows_wall: bool, advance_ms: int) -> None:
        if self.consensus is not None:
            self.consensus.clock(follows_wall, advance_ms)

    def ask_status(self, callback: Callable[[dict[str, Any]], None]) -> None:
        future = Future(("status",))
        future.add_done_callback(
            lambda done: callback(done.value) if isinstance(done.value, dict) else None
        )
        self.ask(future, ConsensusRequest("status"))

    def _let_write(self) -> None:
        """Allow proposals if this node will be able to answer them.

        A program with its own commands knows that only after it has caught up with the log.
        """
        serving = self.role.serving and self.clocks.is_settled
        if serving and not self.is_current and self.turn.is_whole() and not self.is_stopping:
            if self.role.role == "leader":  # it has applied an entry of its own term
                self._set_current(True)
            elif self._barrier is None:
                self._barrier = Barrier(self.read_queue.linearizable)
                self._barrier.future.add_done_callback(self._barrier_passed)
        may_answer = self.is_current or not self.versions.mine.offers
        self.proposer.set_serving(serving and may_answer and not self._is_blocked)
        if self.stage.is_busy:
            self.stage.soon()

    def _barrier_passed(self, done: Future) -> None:
        self._barrier = None
        if done.value is True and self.turn.is_whole():
            self._set_current(True)
        self.loop.call_soon(self._let_write)

    def _set_current(self, is_current: bool) -> None:
        if is_current != self.is_current:
            self.is_current = is_current
            self._owner.currency_changed()

    def _resend(self) -> None:
        self.stage.resend()
        self.proposer.resend()
        self.read_queue.ask_again()

    def note(self, text: str) -> None:
        """Record an event for the status page. `text` must not contain keys or values."""
        self.recent.append((self.system.wall_ms() / 1000, text))

    def fail(self, text: str, status: int) -> None:
        """Stop the node with an error. Only the first call counts."""
        if self.turn.has_failed or self.is_stopping:
            return
        self.turn.has_failed = self.gate.loading = True
        if not self.started.done():
            self.started.set(RaftException(text))
        else:
            self.host.fail(text, status)

    def _ended(self, how: str) -> None:
        """The consensus process is gone. Apply what it committed, fail the rest, and restart it."""
        consensus, self.turn.consensus = self.consensus, None
        if consensus is None:
            return
        self.turn.drain_rest(consensus)
        self.turn.forget()
        self.proposer.drop_session()  # first, or another thread might use a closed descriptor
        consensus.kill()
        consensus.close()
        self.requests.drop()
        self.read_queue.hold()
        if self.is_stopping:
            self._owner.ended()
            return
        self._role(RoleStatus("joining", self.role.term, "", "", False))
        self.settle()
        if self.turn.has_failed:
            return
        text = self.restarts.ended(how)
        if text is not None:
            self.fail(text, 1)
        else:
            gone = f"consensus process {consensus.pid} ended ({how}); starting it again"
            self.host.log_error(gone)
            self.note(gone)

    # For the parts of the shard

    def halt(self) -> None:
        """The data are wrong: no answer that is under way may leave."""
        self.gate.loading = True
        self.proposer.sweep(math.inf)
        self.guard.stop()
        self._owner.halt()

    def agreement_changed(self) -> None:
        self.clocks.agreed()

    def save_copy(self, saved: Future, path: str) -> bool:
        is_free = not self.saving.writer.busy
        self.saving.want(saved, path)
        return is_free and self.saving.writer.busy

    def peer_memory_changed(self) -> None:
        self.memory.check()

    def describe(self, program: Program) -> Program:
        return program._replace(shift_ms=self.clocks.shift_ms, memory=self.memory.fill)

    def is_loading(self) -> bool:
        return self.turn.is_loading or self.stall.is_inside_entry

    def write_ahead(self, words: list[Any]) -> None:
        """Propose a system command ahead of all unsent writes, whose meaning may depend on it."""
        self.proposer.write_ahead(words, SYSTEM_OFFSET)

    # For the stage

    def may_compute(self) -> bool:
        is_settled = self.clocks.is_settled and self.role.role == self._reported_role.role
        is_sound = self.turn.is_whole() and not (self._is_blocked or self.guard.is_undecided)
        return is_settled and is_sound and self.proposer.start != 0

    def log_time_ms(self) -> int:
        return self.clocks.now_ms()

    def submit(self, batch: Computed | Uncomputed) -> None:
        if self.consensus is None:
            return
        is_own = batch.incarnation == self.applier.incarnation
        if is_own and isinstance(batch, Computed) and not batch.time_ms:  # the mailbox is faster
            self.consensus.propose(batch.start, batch.batch, batch.count, batch.payload)
        else:
            self.consensus.pass_on(batch)

    def has_stage(self, nid: str) -> bool:
        return self.versions.level_of(nid) >= rules.COMPUTED_WRITES

    def take_over(self) -> None:
        text = f"node {self.role.leader_nid} leads but does not run writes; asking it to hand over"
        self.host.log_warn(text)
        self.note(text)
        successor = self.host.nid if self.role.role == "follower" else ""
        self.ask(Future(("transfer",)), ConsensusRequest("transfer", [successor]))

    # Applying

    def is_ending(self) -> bool:
        """Whether no more commands are taken."""
        return self.is_stopping or not self.turn.is_sound()

    @property
    def _is_blocked(self) -> bool:
        """Whether the log contains, or may soon contain, commands that this program cannot run.

        A write could then take effect elsewhere without an answer here. A leader is exempt: it
        disables such commands through the log before it accepts any write.
        """
        is_foreign = self.versions.foreign and self.role.role != "leader"
        return bool(self.stall or is_foreign)

    @property
    def _holds_clients(self) -> bool:
        return self._is_blocked or self.guard.is_undecided or not self.turn.is_whole()

    def update_loading(self) -> None:
        """Hold clients while the shard is blocked or incomplete, and resume them afterwards."""
        if self._holds_clients:
            self.reader.begin_load(self.loop.time())
            self.arm()
        else:
            self.gate.loading = False
            self.reader.go_on()
            self._owner.resume()
        self._let_write()

    def go_on(self) -> None:
        """Resume after an apply stall."""
        self.update_loading()
        self.turn.drain()

    def drain_to_removal(self) -> bool:
        """Apply the remaining records, and return whether they include this node's removal."""
        self.apply_remaining()
        return self.applier.incarnation in self.applier.members.removed

    def apply_failed(self, error: Exception) -> None:
        """Stand still before an entry that this program cannot run. Other errors are fatal."""
        index = self.applier.index
        if isinstance(error, CannotApply):
            self.applier.index = error.index - 1
            self.stall.begin(error)
            self.update_loading()
        elif isinstance(error, NodeFailure):
            self.fail(str(error), 1)
        else:
            logger.error("applying the log failed after entry %d", index, exc_info=error)
            self.fail(f"applying the log failed after entry {index}: {error!r}", 1)

    # Snapshots

    def load(self, path: str, consensus: Consensus | None) -> None:
        """Load a snapshot in slices, and then ask `consensus` for the log after it."""
        self.saving.writer.measure(path)
        self._owner.entries_skipped()
        self._set_current(False)
        self.turn.is_loading = True
        self.reader.begin_load(self.loop.time())
        self.arm()
        self._load_step(self.applier.load(path), consensus)

    def _load_step(self, steps: Iterator[None], consensus: Consensus | None) -> None:
        until = self.system.monotonic() + turn.SLICE_SECONDS
        try:
            for _ in steps:
                if self.system.monotonic() > until:
                    self.loop.call_soon(self._load_step, steps, consensus)
                    return
        except Exception as error:  # half a snapshot must never be served
            self.fail(f"snapshot cannot be loaded: {error or error!r}", 1)
            return
        self.turn.is_loading = False
        self.stall.end()
        self.guard.forget()
        self.rows.waits.all_touched()
        self._replaced()
        shared_settings.adopt(self.host)
        self.note(f"loaded the snapshot of entry {self.applier.index}")
        self.saving.loaded()
        self.update_loading()
        self._loaded(consensus)

    def _replaced(self) -> None:
        """Notify observers that the data were replaced."""
        self.host.store.changes.on_replaced()
        self.host.store.databases.users.refresh()

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        if self.consensus is not None:
            self.consensus.snapshot_taken(path, index, term)
        self.outcomes.snapshot_taken(index)
        self.note(f"wrote a snapshot of entry {index}")
        self.callbacks.notify("on_snapshot")

    def _membership(self) -> None:
        self.guard.members(self.applier.members)
        self.versions.members(self.applier.members)
        self.clocks.voters = sum(one.role == "voter" for one in self.applier.members.members)
        self.read_queue.set_voters(self.clocks.voters)
        self.callbacks.notify("on_membership")
        names = [
            one.nid if one.role == "voter" else f"{one.nid} (learning)"
            for one in self.applier.members.members
        ]
        if names != self._named:
            self._named = names
            self.note(f"members are {', '.join(names)}")

    # Requests to consensus

    def ask(self, future: Future, request: ConsensusRequest) -> None:
        """Pass a request on to consensus."""
        if self.is_stopping:
            future.set(TryAgain("the node is stopping; nothing was done"))
        elif self.consensus is None:
            future.set(ClusterDown("the consensus process is not running; nothing was done"))
        else:
            self.consensus.request(self.requests.add(future), request)

    # Time

    def second_passed(self) -> None:
        self.guard.tick()
        self.repair.second_passed()
        if self.turn.is_whole():
            self.outcomes.tick(self.applier.index, self.applier.term)
        self.memory.second_passed()
        self.saving.check_at_bytes = 0  # the settings may have changed
        self.versions.tick()
        with self.read_queue.lock:  # it packs values
            self.host.store.databases.second_passed()

    def reset_stats(self) -> None:
        """Zero the counters."""
        self.read_queue.reset_stats()
        self.rows.reset_stats()
        self.rows.failures.clear()
        self.proposer.refused.reset()
        self.proposer.commits.reset()
        self.callbacks.failures = 0

    def _run_jobs(self) -> None:
        with self.host.data_lock:
            if self.host.store.background_jobs.do_some():
                self._jobs_soon()

    def _sweep(self) -> None:
        now = self.loop.time()
        self._takeover.sweep()
        self.proposer.sweep(now)
        self.read_queue.sweep(now)
        self.requests.sweep(now)
        self.reader.sweep(now)
        self.settle()
        held = self.guard.sweep(now) or self.turn.is_loading
        if held or not (self.proposer.idle and self.read_queue.idle and self.requests.idle):
            self.arm()

    # Stopping

    def refuse_unsent(self, error: RaftException) -> None:
        """Answer every read, and every write that has not left this node, with `error`."""
        self.proposer.refuse_unsent(error)
        self.read_queue.refuse_all(error)
        self.reader.go_on(error)
        self._owner.resume()

    def apply_remaining(self) -> None:
        """Apply and answer everything left in the ring."""
        if self.consensus is not None and self.turn.is_whole():
            self.turn.drain_rest(self.consensus)
            self.settle()

    def drop_consensus(self) -> None:
        """Kill consensus, and fail everything that depends on it."""
        self.stall.end()
        self.versions.lead(False, False)
        self.memory.stop()
        self.arm.cancel()
        self.saving.stop()
        self.outcomes.close()
        self.requests.drop()
        self.proposer.drop_session(Uncertain("the node stopped; the write may have happened"))
        self.turn.forget()
        consensus, self.turn.consensus = self.consensus, None
        if consensus is not None:
            consensus.kill()
            consensus.close()
