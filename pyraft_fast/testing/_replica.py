"""One node of a test cluster: the real server code, without ports, threads or processes.

A real node has three layers, and a test cluster subclasses each of them:

    RaftNode      SimulatedNode      the object that the program calls
    Engine        SimulatedEngine    hands those calls to the event loop, normally in its own thread
    NodeService   InProcessReplica   runs in that loop; its `replica` has the data

The subclasses replace the parts that would wait or reach outside the process, so a test meets the
batching and the errors of production. A few checks and background tasks are also switched off; each
is explained where that happens.

The life of a replica
---------------------
1. The constructor sets up all that is needed to apply entries. A replay (`_replay`) goes no
   further, and feeds the entries to `applier` itself.
2. The cluster calls `begin`, which connects the node to the shared log.
3. When the timeline next runs, the replica loads its checkpoint, and then calls `open`.
4. For a restart, the cluster calls `abort`, builds a new replica, and stores it in `successor`.
"""

import os
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol, cast

from pyraft_fast._calling.program import ProgramSender
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._native._system import MARK_BYTES
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.engine_calls import NOT_RUNNING, EngineCalls
from pyraft_fast._server.process.engine_requests import OperatorRequests
from pyraft_fast._server.process.service import STATUS_SECONDS, NodeService
from pyraft_fast._server.process.serving_thread import ServingThread
from pyraft_fast._server.process.system import ServingSystem
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._storage.disk import OsDisk
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.words import Words
from pyraft_fast._tools.replay.tracer import Tracer
from pyraft_fast.errors import ClusterDown, CommandError, RaftException, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.read_level import ReadLevel
from pyraft_fast.testing._callbacks import CallbackQueue, NodeCallbacks
from pyraft_fast.testing._consensus import Group, InMemoryConsensus, addr_of
from pyraft_fast.testing._entries import Checkpoint
from pyraft_fast.testing._history import History, Recorder
from pyraft_fast.testing._nodes import SimulatedNode
from pyraft_fast.testing._programs import BuiltIn, ProgramCode
from pyraft_fast.testing._replies import NextChange, Reply, SimulatedTime
from pyraft_fast.worker.worker import MergedWorker


class InProcessOwner(SimulatedTime, Protocol):
    """The part of a cluster that a replica uses."""

    def is_test_thread(self) -> bool:
        """Whether the caller is in the thread that created the cluster."""

    def run(self, start: Callable[[], Future]) -> Reply:
        """Start a call, and run all that follows from it at the current time."""

    def snapshot_path(self, index: int) -> str:
        """Return the path for a snapshot that covers the log up to `index`."""


class SimulatedThread(ServingThread):
    """Whichever thread is running the cluster's timeline."""

    service: InProcessReplica

    # Normally this says whether the serving thread runs. If it were True, a `Worker` that the
    # program adds to the node would be started at once, and would listen on a real port.
    running = False

    def in_loop(self) -> bool:
        """Whether the calling thread is the one that is running the timeline."""
        return self.service.group.timeline.running_thread == threading.get_ident()


class SimulatedCalls(EngineCalls):
    """Runs the cluster's loop in the thread of each call."""

    _thread: SimulatedThread

    @property
    def _replica(self) -> InProcessReplica:
        return self._thread.service

    @property
    def is_handling(self) -> bool:
        """Whether the caller is a handler of this node."""
        return self._replica.handling and self._thread.in_loop()

    def drive(self, start: Callable[[], Future]) -> Future:
        """Start a call and run the loop. Waiting for the returned future advances the clock.

        A handler is already inside the loop, so its calls are only started.
        """
        return start() if self.is_handling else self._replica.owner.run(start)

    def submit_here(self, words: Words, target: int, level: ReadLevel | None = None) -> Future:
        """Submit a command to this node, or to the one that has replaced it in a restart."""
        if not self._replica.state.is_stopping:
            return self.drive(partial(super().submit_here, words, target, level))
        if self._replica.successor is not None:  # a retried call outlives a restart
            successor: Engine = self._replica.successor.node.engine
            return successor.calls.submit_here(words, target, level)

        refused = Future(words, target)  # the caller is `on_shutdown`, for example
        refused.set(TryAgain(NOT_RUNNING))
        return refused

    def in_loop_soon(self, future: Future, action: Callable[[NodeService], object]) -> Future:
        """Run `action`, which completes `future`, on the timeline."""

        def start() -> Future:
            self._replica.group.timeline.call_soon(action, self._replica)
            return future

        return self.drive(start)

    def read_here(self, name: str, function: Callable[[], object]) -> PendingRead:
        """Run `function` as a read command that may block, for `node.until` and `node.changes`.

        They need a `PendingRead`, a future whose `leave` cancels the blocked read. So we call
        `owner.run`, which always returns one, while `drive` may return an ordinary future.
        """
        replica, waits = self._replica.replica, self._replica.waits

        # `node.changes` retries this read until there is a majority. The test cannot bring one back
        # while its own thread is waiting, so it would hang.
        if name == "changes" and not replica.role.serving and self._replica.owner.is_test_thread():
            raise ClusterDown("the whole state cannot be read while the node has no majority")

        command = BoundCommand.for_function(
            name, function, self._replica.front.dispatch_table.failures
        )

        # `waits.begin` runs the command on target 0, the main table. If the command blocks, `waits`
        # runs it again whenever the data change.
        reply = self._replica.owner.run(lambda: waits.begin(command, [name], 0))

        # `parked` registers the function that `leave` calls when the caller no longer wants the
        # answer. `abandon` makes `waits` drop the command.
        reply.parked(reply.abandon)
        return reply


class SimulatedRequests(OperatorRequests):
    """An operator's requests, without downloads."""

    def begin_backup(self, *_: object) -> Future:
        """Refuse, because no client could download it."""
        future = Future(("backup",))
        future.set(CommandError("a test cluster makes no backups; use node.checkpoint(path)"))
        return future

    # Downloads of the log and of a backup get the same refusal.
    read_entries = read_backup = begin_backup  # type: ignore[assignment]


class SimulatedEngine(Engine):
    """An engine that is never started, since its replica runs on the cluster's timeline."""

    thread_class = SimulatedThread
    calls_class = SimulatedCalls
    requests_class = SimulatedRequests

    def __init__(self, replica: InProcessReplica, program: ProgramCode) -> None:
        super().__init__(replica.node, replica.settings)
        self.program = program
        self.owner = replica.owner
        self.group = replica.group
        self.thread.attach(replica)


class SimulatedSender(ProgramSender):
    """Sends the calls of `node.retrying`, whose pauses and timeouts pass in simulated time."""

    def ask(
        self, words: list[Any], blocks: bool, level: ReadLevel | None, timeout: float | None
    ) -> Future:
        """Send a call, and return a future that advances the clock when it is waited for.

        Without a timeout, the call goes straight to the engine, which returns such a future. With
        one, it is retried, and the ordinary future that spans its attempts needs `drive`.
        """
        ask = partial(super().ask, words, blocks, level, timeout)
        calls = cast(SimulatedCalls, self.node.engine.calls)
        return ask() if timeout is None else calls.drive(ask)

    def retry(self, words: list[Any], blocks: bool, timeout: float) -> Future:
        """Send a handler's or a built-in command, whose retries must advance the clock too."""
        calls = cast(SimulatedCalls, self.node.engine.calls)
        return calls.drive(partial(super().retry, words, blocks, timeout))


class UnsyncedDisk(OsDisk):
    """A disk that skips syncing, because tests never lose power."""

    def fdatasync(self, fd: int) -> None:
        """Do nothing."""

    def fsync_dir(self, folder: str) -> None:
        """Do nothing."""


class InlineSnapshotWriter(SnapshotWriter):
    """Writes a snapshot at once, instead of in a forked child."""

    def __init__(self, owner: InProcessOwner, *given: Any) -> None:
        super().__init__(*given)
        self._owner = owner

    def _in_thread(self, job: Callable[[], None]) -> None:
        """Queue a job, such as copying the file, on the timeline, whose executor has no threads."""
        self._loop.run_in_executor(None, job)

    def start(self, meta: Meta, items: Callable[[], Any]) -> None:
        """Write the snapshot to the cluster's temporary folder, and report how that went."""
        self._meta = meta
        self._path = self._owner.snapshot_path(meta.index)
        try:
            write_snapshot(self._path, meta, items(), self._disk)
        except RaftException as error:
            self._finish(str(error))
        else:
            self._finish("")  # no error


class InProcessReplica(NodeService):
    """The server side of node `number`, which starts from the checkpoint `saved`.

    `owner` is the cluster. `where` names the node in reports of differences, as in "on node 2".
    """

    successor: InProcessReplica | None = None  # the replica that has replaced this one in a restart

    def __init__(
        self,
        number: int,
        program: ProgramCode,
        owner: InProcessOwner,
        group: Group,
        history: History,
        where: str,
        saved: Checkpoint,
        events: CallbackQueue,
    ) -> None:
        self.number = number
        self.owner = owner
        self.group = group
        loop: Any = group.timeline

        # The null device as a folder ensures that the node reads and creates no files. Real nodes
        # compare checksums of their data (digests) and repair a difference, but here it must stay
        # for the history to report.
        node = self.node = SimulatedNode(
            str(number),
            addr_of(number),
            worker=MergedWorker(None, BuiltIn()),
            folder=os.devnull,
            digests="off",
        )

        # These replace the operating system. All clocks show the simulated time, and reading them
        # does not advance it. `next_time_ms` is the time that the next log entry would get.
        system = ServingSystem(
            monotonic=loop.time,
            steady_ms=group.next_time_ms,
            wall_ms=group.next_time_ms,
            steady_ns=lambda: round(loop.seconds * 1e9),
            new_seed=group.new_seed,
            disk=UnsyncedDisk(),
            yield_cpu=lambda: None,
            memory_bytes=lambda: 0,  # measuring it takes 10 ms in a large test suite
            # A real node notes its running call in a mapped file, to identify it after a crash.
            map_mark=lambda path, creates: bytearray(MARK_BYTES),
            make_snapshot_writer=partial(InlineSnapshotWriter, owner),
        )

        # The base class calls this where a real node spawns its consensus process.
        spawn: Any = partial(InMemoryConsensus, group, number, saved)
        self.callbacks = NodeCallbacks(node, node.worker, events)
        super().__init__(node, node.settings, self.callbacks, loop, spawn, system)

        # Report to the history: the effects of the logged commands that the applier runs, and the
        # exceptions of machines' writes and of reads. The recorder numbers the commands, and
        # continues after those that the checkpoint already includes.
        versions, driver = self.replica.agreement.versions, self.replica.machines.driver
        recorder = Recorder(node.store, history, where, saved.command_count, loop)
        self.applier.identify(number)
        self.applier.trace_with(Tracer(node.store, recorder))
        driver.report_failures_with(history.failure)
        self.front.dispatch_table.wrap_read = partial(history.wrap_read, loop)
        node.store.journal.begin_audits()

        # A real node refuses to replay a log through changed code. But a test may well patch a
        # variable that a handler reads.
        versions.chooser.set_lenient(True)

        # `is_driven` lets a leader run migrations in the background. `Cluster.upgrade` runs them
        # itself, so that they are complete when it returns.
        node.machines.versions.is_driven = False
        node.engine = SimulatedEngine(self, program)
        program.install(node)

    def begin(self) -> None:
        """Connect to the log, and make the change feed and retried calls wait in simulated time."""
        self.replica.begin()

        # `replica.begin` has just set `wake`, which schedules background work, so we must clear it
        # afterwards. Without it, a read builds a missing index at once, however large that is.
        self.node.store.background_jobs.run_with(None)
        self.node.machines.feed.make_future = partial(NextChange, self.owner)

        # A real node buffers changes from its start if the program has called `node.changes` before
        # starting it. This node is running before a test can do that, so it always buffers them.
        self.node.machines.feed.keep()
        self.node._sender = SimulatedSender(self.node, self.loop)

    def reserve_data(self) -> None:
        """Let only the loop change the data, as on a real node. The caller is about to run it."""
        self.node.store.tracker.reserve(self._is_outside_loop)

    def _is_outside_loop(self) -> bool:
        return self.group.timeline.running_thread != threading.get_ident()

    def open(self) -> None:
        """Mark the node as started and begin its periodic work, but open no ports."""
        self.state.started.set(True)
        self.loop.call_later(STATUS_SECONDS, self.refresh_status)

    def abort(self) -> None:
        """Stop at once, and fail all pending calls.

        The timeline outlives this replica. So we switch off its work as a leader, which is to run
        the machines' timers and expire keys. We then fail the blocked commands, the writes in
        flight and those not yet sent, and deliver these errors.
        """
        replica, error = self.replica, ClusterDown(f"node {self.number} was restarted")
        expiry, roles = replica.memory.expiry, replica.cluster.roles
        self.state.begin_stop()
        self.timers.lead(False)
        expiry.lead(False)
        self.node.machines.feed.end()
        self.waits.end_all(error)
        replica.refuse_all(error, sent_error=error)
        replica.drop_consensus()
        replica.flush_replies()

        self.callbacks.notify_of_stop()
        roles.retire()
