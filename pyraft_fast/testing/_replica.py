"""One node of a test cluster, built from a real node's parts but without ports or processes.

Commands take the same path as in `_server.process.service`: writes are batched, reads wait for a
read index, and blocking calls wait for data. Connections, clock skew and nodes of other versions
are left out.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._commands.data.once import Once
from pyraft_fast._commands.spec import SPECS, UNDESCRIBED, CommandSpec
from pyraft_fast._commands.state.agreement import SYSTEM_OFFSET, unpinned
from pyraft_fast._commands.state.computed import Result
from pyraft_fast._commands.state.copies import copied
from pyraft_fast._ipc.pipe import Computed, Uncomputed
from pyraft_fast._native._entry import header
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.bounds import SWEEP_SECONDS
from pyraft_fast._server.clients.calls import Call
from pyraft_fast._server.clients.connection_commands import COMMANDS
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.waiters import Waits
from pyraft_fast._server.cluster.roles import LETTERS, NO_ROLE
from pyraft_fast._server.dispatch.bound_command import UNLIMITED, BoundCommand
from pyraft_fast._server.dispatch.origin import Origin
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.link.members import MemberInfo, Members
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.node_status import gather
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.stage.stage import Stage
from pyraft_fast._server.stage.timers import TimerDriver
from pyraft_fast._server.upgrades.versions import VersionOwner, Versions
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._storage.disk import OsDisk
from pyraft_fast._storage.snapshot import write_snapshot
from pyraft_fast._tools.replay.tracer import Tracer
from pyraft_fast.client._retrier import Retrier
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    MembershipError,
    RaftException,
    StorageError,
)
from pyraft_fast.future import Future
from pyraft_fast.testing._history import History, Recorder
from pyraft_fast.testing._nodes import SimulatedNode
from pyraft_fast.testing._programs import BuiltIn, ProgramCode
from pyraft_fast.testing._replies import NextChange, Reply, Time
from pyraft_fast.worker.worker import MergedWorker

PORT: Final = 5010
STATUS: Final = ("cluster", "leader_addr", "learners", "role", "term", "voters")
CLUSTER: Final = 1
Function = Callable[..., Any]


class ReplicaLog(Time, Protocol):
    """The part of a cluster that a replica uses."""

    @property
    def thread(self) -> int:
        """The thread that is currently running commands."""

    def append(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Put a batch into the log, if there is a majority."""

    @property
    def next_time_ms(self) -> int:
        """The time of the next entry."""

    @property
    def leader(self) -> InProcessReplica:
        """The replica that runs the machines' writes."""

    def ask_index(self, replica: InProcessReplica, context: int) -> None:
        """Release this round of reads once the replica has applied everything committed so far."""

    @property
    def size(self) -> int:
        """The number of nodes."""

    def is_test_thread(self) -> bool:
        """Whether the caller is in the thread that created the cluster."""

    def run(self, replica: InProcessReplica, action: Callable[[InProcessReplica], object]) -> None:
        """Run an action on a replica, and then all that follows from it at the current time."""

    def transfer(self, nid: str) -> bool:
        """Make a node the leader, or the next one. Raises RaftException."""

    def checkpoint(self, replica: InProcessReplica, filename: str | None) -> str:
        """Write a snapshot, and return the path of it or of its copy."""


class SameProgram(Versions):
    """All replicas run the same program, so its handler table defines every command."""

    def refresh(self) -> None:
        """Do nothing, because other replicas cannot have other versions."""

    def dispatch(self, offset: int, name: str, function: Function) -> Function:
        """See `Versions`."""
        return function

    def is_computed(self, offset: int, name: str) -> bool:
        """See `Versions`."""
        is_ours = offset == SYSTEM_OFFSET or unpinned(name.lower()) in self.executor.codes
        return is_ours and super().is_computed(offset, name)

    def logged(self, offset: int, name: str, own: Function | None) -> Function | None:
        """See `Versions`."""
        if own in (None, SPECS.get(name.lower(), UNDESCRIBED).function) or offset == SYSTEM_OFFSET:
            return super().logged(offset, name, own)
        return own


class SameProgramOnce(Once):
    """The log does not list the program's commands, so the gate's check of them has to do."""

    def _limits_of(self, word: Any) -> tuple[int, int]:
        return super()._limits_of(word) if str(word).lower() in SPECS else (0, UNLIMITED)


class ReportingRows(DispatchTable):
    """Rows that report exceptions from read handlers in the same way as those from writes."""

    history: History

    def _reading(self, spec: CommandSpec, function: Function) -> Function:
        run = super()._reading(spec, function)

        def read(node: Any, words: Any) -> Any:
            try:
                return run(node, words)
            except RaftException:
                raise
            except BaseException as error:
                raise self.history.failure(unpinned(str(words[0]).lower()), error) from error

        return read


class SimulatedEngine(Engine):
    """Replaces a node's engine, and passes its commands to the replica."""

    def __init__(self, replica: InProcessReplica, program: ProgramCode) -> None:
        super().__init__(replica.node, replica.node.settings)
        self.program = program
        self._replica = replica
        self.log = replica.log
        self._service = replica  # type: ignore[assignment]  # as far as it is asked

    def in_loop(self) -> bool:
        """See `Engine`."""
        return self.log.thread == threading.get_ident()

    @property
    def is_handling(self) -> bool:
        """Whether the caller is a handler of this node."""
        return self._replica.handling and self.in_loop()

    @property
    def snapshot_index(self) -> int:
        """See `Engine`."""
        return self._replica.snapshot_index

    @property
    def members(self) -> Members:
        """See `Engine`."""
        numbers = range(1, self.log.size + 1)
        return Members(
            CLUSTER, tuple(MemberInfo(str(n), addr_of(n), n, "voter") for n in numbers), ()
        )

    def info(self) -> dict[str, Any]:
        """The node's INFO fields, without those about clients, files and the consensus process."""
        role, index, members = self._replica.role, self.applied_index, self.members.members
        return {
            **gather(self._host, self.settings, None),
            "role": role.role, "state": LETTERS.get(role.role, "c"), "term": role.term,
            "index": index, "commit_index": index, "cluster": CLUSTER, "serving": role.serving,
            "leader_nid": role.leader_nid, "leader_addr": role.leader_addr,
            "members": [member._asdict() for member in members],
            "voters": [member.nid for member in members], "learners": [],
        }  # fmt: skip

    @property
    def knows_users(self) -> bool:
        """See `Engine`."""
        return True

    def reset_stats(self) -> None:
        """See `Engine`."""

    def submit(self, words: Sequence[Any], offset: int = 0) -> Future:
        """See `Engine`."""
        if self.is_handling:
            return super().submit(words, offset)
        reply = Reply(self.log, words, offset)
        if isinstance(words, (str, bytes)):
            reply.set(CommandError(f"a command is a list of words, not {words!r:.200}"))
        else:
            call = Call(copied([*words]), offset, reply)
            self.log.run(self._replica, lambda replica: replica.call(call))
        return reply

    def read(self, name: str, function: Callable[[], Any]) -> PendingRead:
        """See `Engine`."""
        if name == "changes" and not self._replica.role.serving and self.log.is_test_thread():
            raise ClusterDown("the whole state cannot be read while the node has no majority")
        reply = Reply(self.log, (name,))

        def begin(replica: InProcessReplica) -> None:
            row = BoundCommand(
                name, lambda node, words: function(), 1, UNLIMITED, replica.rows.failures
            )
            row.read = True
            waiting = replica.waits.begin(row, [name], 0)
            reply.follow(waiting, lambda value: value)
            reply.parked(waiting.abandon)

        self.log.run(self._replica, begin)
        return reply

    def catch_up(self) -> Future:
        """See `Engine`."""
        return self.submit(["RAFT.CLOCK"])

    def status(self) -> Future:
        """The main figures that consensus would report."""
        info = self.info()
        status = {name: info[name] for name in STATUS}
        return _answered({**status, "leader": info["leader_nid"], "commit": info["index"]})

    def transfer(self, nid: str = "") -> Future:
        """See `Engine`."""
        return self._request(lambda: self.log.transfer(nid))

    def checkpoint(self, filename: str | None = None) -> Future:
        """See `Engine`."""
        return self._request(lambda: self.log.checkpoint(self._replica, filename))

    def _request(self, action: Callable[[], Any]) -> Future:
        """Run an action in the cluster's next turn, since a handler may be asking for it."""
        reply = Reply(self.log, ("request",))

        def act() -> None:
            try:
                reply.set(action())
            except RaftException as error:
                reply.set(error)
            except OSError as error:
                reply.set(StorageError(str(error), error.errno))

        self._replica.loop.call_soon(act)
        if not self.is_handling:
            self.log.settle()
        return reply

    def change(self, op: str, nid: str, addr: str = "") -> Future:
        """Refuse, because the members are fixed."""
        text = "a test cluster keeps its members; choose their number with Cluster(nodes=N)"
        return _answered(MembershipError(text))

    def begin_backup(self) -> Future:
        """Refuse, because no client could download it."""
        return _answered(CommandError("a test cluster makes no backups; use node.checkpoint(path)"))

    def read_entries(self, index: int) -> Future:
        """See `begin_backup`."""
        return self.begin_backup()

    def read_backup(self, name: str, offset: int) -> Future:
        """See `begin_backup`."""
        return self.begin_backup()


def _answered(value: Any) -> Future:
    future = Future()
    future.set(value)
    return future


def addr_of(number: int) -> str:
    """The address of a replica. Nothing listens on it."""
    return f"127.0.0.1:{PORT + 10 * number}"


class SimulatedRetrier(Retrier):
    """Retries on the cluster's time."""

    def __init__(self, replica: InProcessReplica) -> None:
        super().__init__(replica.node, replica.loop)
        self._replica = replica

    def ask(self, timeout: float, words: list[Any]) -> Future:
        """See `Retrier`."""
        log, ask, asked = self._replica.log, super().ask, []
        if self.node.engine.is_handling:
            return ask(timeout, words)
        log.run(self._replica, lambda _: asked.append(Reply.following(log, ask(timeout, words))))
        return asked[0]


class UnsyncedDisk(OsDisk):
    """A disk that skips syncing, because tests never lose power."""

    def fdatasync(self, fd: int) -> None:
        """See `Disk`."""

    def fsync_dir(self, folder: str) -> None:
        """See `Disk`."""


class InProcessReplica:
    """One node. `number` is its id, and `where` names it in messages.

    It starts after the first `done` commands of the history. Without `start`, it accepts no
    commands of its own.
    """

    def __init__(
        self, number: int, program: ProgramCode, log: ReplicaLog, loop: Any, history: History,
        where: str,
        done: int = 0, start: int = 0,
    ) -> None:  # fmt: skip
        self.number = number
        self.log = log
        self.is_cut = False
        worker = MergedWorker(None, BuiltIn())
        node = self.node = SimulatedNode(str(number), addr_of(number), worker=worker)
        self.role = NO_ROLE._replace(role="follower", term=1, serving=True)
        self.status: dict[str, Any] = {}
        self.started_ms = self.snapshot_index = 0
        self.loop = loop
        self._is_armed = False
        self.dirty: list[Origin] = []
        versions = SameProgram(node, loop, VersionOwner(), node.settings.folder)
        self.rows = ReportingRows(node, versions, COMMANDS)
        self.rows.history = history
        self.proposer = Proposer(loop, self.dirty, lambda: self.front.resume(), self._arm)
        self.read_queue = ReadQueue(loop, self.dirty, node.settings.reads, self._arm)
        self.read_queue.sink = self
        self.applier = Applier(
            node, self.rows, self.proposer, self.read_queue, self.dirty, lambda: None,
            Tracer(node.store, Recorder(node.store, history, where, done)),
        )  # fmt: skip
        self.applier.incarnation = number
        reader = Reader(node, self.proposer, self.read_queue, self.rows.stopwatch)
        self.front = Front(loop, self.rows, reader, lambda: None)
        self.stage = Stage(node, loop, self.applier, reader, self.rows.failures, self)
        self.stage.failure = history.failure
        self.direct = None  # every read takes its turn
        self.shard = self  # it plays both parts for the engine
        self.waits = self.rows.waits = Waits(loop, self.front)
        node.store.databases.once = SameProgramOnce(node.store, self.applier.run_wrapped)
        self.timers = TimerDriver(
            node, loop, versions.machines, lambda words, answer: self.call(Call(words, 0, answer)),
            self.log_time_ms,
        )  # fmt: skip
        node.engine = SimulatedEngine(self, program)
        program.install(node)
        if start:
            node.machines.feed.make_future = partial(NextChange, log)
            node.machines.feed.keep()
            node._retrier = SimulatedRetrier(self)
            self.proposer.new_session(start, self)
            self.serve(True)

    # ProposalSink and ReadSink

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        """See `ProposalSink`."""
        self.log.append(self.number, start, batch, count, payload)
        return False

    def add(self, count: int, payload: bytes) -> bool:
        """See `ProposalSink`."""
        return False

    def is_behind(self) -> bool:
        """See `ProposalSink`."""
        return False

    def read(self, context: int, by_lease: bool) -> None:
        """See `ReadSink`."""
        self.log.ask_index(self, context)

    def lease(self) -> None:
        """See `ReadSink`."""
        return

    # StageOwner

    def may_compute(self) -> bool:
        """See `StageOwner`."""
        return self.role.serving and self.applier.term == self.role.term

    def log_time_ms(self) -> int:
        """See `StageOwner`."""
        return self.log.next_time_ms

    def submit(self, batch: Computed | Uncomputed) -> None:
        """See `StageOwner`."""
        if isinstance(batch, Computed):
            self.log.append(batch.incarnation, batch.start, batch.batch, batch.count, batch.payload)
        else:
            self.log.leader.stage.add(batch)

    def monotonic(self) -> float:
        """See `StageOwner`. Calls take no time here."""
        return 0.0

    def begin_calls(self, goes_on: bool) -> None:
        """See `StageOwner`."""

    def run_call(self, calls: list[list[Any]], place: int, failure: Function) -> Result:
        """See `StageOwner`."""
        return self.applier.results.executor.run(calls[place], failure)

    def end_calls(self) -> None:
        """See `StageOwner`."""

    # The part of Service that the engine uses

    @property
    def handling(self) -> bool:
        """Whether a handler is running."""
        return self.applier.applying or self.front.reader.alone or self.front.reader.reading

    def call(self, call: Call) -> None:
        """Submit a command of the program."""
        self.front.calls.submit(call)

    # The log

    def serve(self, serving: bool) -> None:
        """Set whether this replica can reach a leader."""
        self.role = self.role._replace(serving=serving)
        self.proposer.set_serving(serving)
        self.read_queue.set_serving(serving)

    def take(self, record: bytes) -> None:
        """Apply the next log entry."""
        if header(record).index <= self.applier.index:
            return
        self.waits.start_tracking()
        try:
            self.applier.record(record)
        finally:
            hits = self.waits.stop_tracking()
        self.waits.touched(hits)
        if self.stage.is_busy:
            self.stage.soon()

    def settle(self) -> None:
        """Deliver the answers that are ready."""
        dirty = self.dirty[:]
        self.dirty.clear()
        for origin in dirty:
            origin.settle()

    def _arm(self) -> None:
        """Start checking for timeouts, now that a caller is waiting."""
        if not self._is_armed:
            self._is_armed = True
            self.loop.call_later(SWEEP_SECONDS, self._sweep)

    def _sweep(self) -> None:
        self._is_armed = False
        now = self.loop.time()
        self.proposer.sweep(now)
        self.read_queue.sweep(now)
        if not (self.proposer.idle and self.read_queue.idle):
            self._arm()

    # Snapshots

    def write(self, path: str) -> None:
        """Write a snapshot of the current data."""
        store = self.node.store
        write_snapshot(path, self.applier.meta(CLUSTER), store.dump_items(), UnsyncedDisk())

    def load(self, path: str) -> None:
        """Begin from a snapshot."""
        for _ in self.applier.load(path):
            continue

    def stop(self) -> None:
        """Stop the replica, and fail all pending calls."""
        error = ClusterDown(f"node {self.number} was restarted")
        self.timers.lead(False)
        self.node.machines.feed.end()
        self.waits.end_all(error)
        self.proposer.drop_session(error)
        self.proposer.refuse_unsent(error)
        self.read_queue.refuse_all(error)
        self.settle()
