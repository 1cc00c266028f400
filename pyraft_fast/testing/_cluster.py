"""A cluster for tests: several nodes in one process, with one log and a simulated clock.

Nothing runs in the background. A command takes the same path as on real nodes, through one node and
the log into the data of all. Unless it has to wait, its reply is ready when the call returns.

`Cluster` owns the parts: a `Timeline` (the loop and clock), a `Group` (the log and the leader), a
replica for each node, and the `History` that compares them. Most methods take the lock, change one
of these, and then run the loop until the nodes have reacted.

There are three ways to run the loop:

    _settle   runs what is due now, except polls, and pauses for the program's callbacks
    settle    also runs each overdue poll once
    _step     moves the clock to the next ordinary timer or expiry, and then calls `_settle`

A command goes to the leader's engine, which calls back into `run` and gets a `Reply`. When the test
waits for that future, it calls `wait_for` (from `get`) or `run_until_blocked` (from `await`), both
of which take steps.

`__tracebackhide__` tells pytest to leave a function out of the tracebacks that it prints.
"""

import contextlib
import math
import os
import tempfile
import threading
import warnings
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, Protocol

from pyraft_fast._calling.methods import Ask, Calls, Proxy
from pyraft_fast._calling.snapshots import machines_over, read_stores
from pyraft_fast._commands.handlers.calls import words_of
from pyraft_fast._commands.pins import mark_as_text
from pyraft_fast._commands.table import Handlers, table_of
from pyraft_fast._native import _entry
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.memory.expiry import LATE_MS, Expiry
from pyraft_fast._server.memory.limit import Memory
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.replica.readiness import Readiness
from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    NoAnswer,
    RaftException,
    program_frames,
)
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._versions.releases.class_chain import classes_of
from pyraft_fast.node import RaftNode
from pyraft_fast.testing._callbacks import CallbackQueue, ReplacedCallbacks
from pyraft_fast.testing._consensus import ENTRY_SECONDS, Group
from pyraft_fast.testing._elsewhere import NotRun, shared_twin
from pyraft_fast.testing._entries import Checkpoint, RecordedEntries
from pyraft_fast.testing._history import History
from pyraft_fast.testing._importer import stop_script
from pyraft_fast.testing._nodes import become, handlers_of, stand_in
from pyraft_fast.testing._programs import NotFound, ProgramCode, check_machine
from pyraft_fast.testing._redis_port import HOST, RedisPort
from pyraft_fast.testing._replay import replay_log
from pyraft_fast.testing._replica import InProcessReplica
from pyraft_fast.testing._replies import Reply, as_received, warn_if_unsendable
from pyraft_fast.testing._report import Differs, format_report
from pyraft_fast.testing._timeline import BEGINNING, Timeline

# The timers of these classes repeat forever, so the timeline must not count them as pending work.
POLLERS: Final = (ApplyStall, Expiry, Memory, NodeService, Readiness)
ANSWER_SECONDS_MAX: Final = 10  # that the clock advances for a client; a refusal takes less
NOT_COMPARED_TEXT: Final = (
    "so its commands were not run in another process, which would reveal a dependence on the "
    "order of a set or on a variable"
)


class NotCompared(UserWarning):
    """Part of the comparison was skipped; the message says why."""


class RedisClient(Protocol):
    """A `redis.Redis` or a `redis.asyncio.Redis`."""

    connection_pool: Any


class Cluster:
    """Runs a program's commands on several nodes in one process.

    `handlers` is a list of decorated functions, or a handler table. Machines that are not listed
    here are added on first use, as in `cluster[Orders]`.

    Without pytest, use it in a `with` block, at whose end the nodes are compared. A second process
    imports your machines and handlers, so define them at the top level of a module.
    """

    def __init__(
        self, *machines: type[Machine], nodes: int = 3, handlers: Handlers | None = None
    ) -> None:
        # The twin imports the user's script only for its definitions. There, this call raises, so
        # that a script without a main guard does not run its test again. Otherwise it does nothing.
        stop_script()

        if nodes < 1:
            raise ConfigError(f"a cluster needs at least one node, not {nodes}")

        self._lock = threading.RLock()
        self._test_thread = threading.get_ident()
        self._timeline = Timeline(POLLERS)
        self._group = Group(self._timeline, nodes)
        self._history = History()
        self._events = CallbackQueue(self._lock)
        self._program = ProgramCode(self._is_used)
        self._folder: tempfile.TemporaryDirectory[str] | None = None
        self._snapshot = Checkpoint()  # the newest
        self._port: RedisPort | None = None  # once the test has asked for it

        # The node objects that the test has got hold of, with their numbers. A restart builds new
        # nodes, and points these objects at them.
        self._exposed_nodes: dict[RaftNode, int] = {}
        self._restores: list[Callable[[], None]] = []  # each undoes one `replace`
        self._replaced: list[ReplacedCallbacks] = []

        self._program.update(table_of(handlers or ()))
        for kind in machines:
            self._program.add(kind)
        self._replicas = [self._start(number, Checkpoint()) for number in self._group.numbers]
        self._group.elect(1)
        self.settle()

    def _is_used(self, name: str) -> bool:
        """Whether a command of this name has been applied."""
        return any(step.name == name for step in self._history.results)

    def _start(self, number: int, saved: Checkpoint) -> InProcessReplica:
        where = f"on node {number}"
        replica = InProcessReplica(
            number, self._program, self, self._group, self._history, where, saved, self._events
        )
        for replaced in self._replaced if number == 1 else ():
            replica.callbacks.forward_to(replaced.notify)
        replica.begin()
        return replica

    def _migrate(self) -> None:
        """Record the machines' schemas (their fields and types) in the log, and migrate old data.

        A real leader does this by itself over time. Here we propose its entries one by one, so that
        the migration is complete on return, and its errors reach the test.
        """
        versions = self.leader.node.machines.versions
        for words in versions.local_entries():
            self.leader.front.proposer.write_ahead(words, SYSTEM_TARGET)
            self._settle()

    # Commands

    def __getitem__[M: Machine](self, kind: type[M]) -> M:
        """The commands of a machine, which answer at once: `cluster[Orders].add("a", "pen", 3)`."""
        __tracebackhide__ = True
        self._program.add(kind)
        return Waiting(kind, self._call)  # type: ignore[return-value]

    @property
    def later(self) -> Later:
        """Calls that may be answered later: `cluster.later[Queue].take(60)`.

        The result has `done()` and `get()`. `get()` advances the clock until the reply is ready.
        """
        return Later(self)

    def send(self, *words: Any) -> Any:
        """Run a command as `Client.command` does, and return its answer or raise its error.

        The handler gets text, even for a number, and the answer is the one that a client reads.
        """
        __tracebackhide__ = True
        sent = words_of(words)
        mark_as_text(sent)
        return as_received(words[0], answer_of(self._submit(sent)))

    def command(self, *words: Any) -> Any:
        """Run a command as `node.request` does, and return its answer or raise its error.

        Warns if the answer cannot be sent to a client.
        """
        __tracebackhide__ = True
        answer = answer_of(self._submit(words))
        warn_if_unsendable(words[0], answer)
        return answer

    def _call(self, words: list[Any]) -> Future:
        return self.leader.node.machines.submit_pinned(self._submit, words)

    def _submit(self, words: Sequence[Any]) -> Future:
        answer: Future = self.leader.node.engine.calls.submit(words)
        return answer

    @property
    def handlers(self) -> ProgramCode:
        """The handler table of all nodes: `cluster.handlers["cas"] = [do_cas, "we", 3, 3]`.

        An entry has the function, pyraft's flags, and the fewest and the most arguments.
        """
        return self._program

    @property
    def node(self) -> RaftNode:
        """The current leader, for code that needs a node.

        A wait in the test's own thread advances the clock, and raises if only a later write could
        end it. Other threads and coroutines really wait. Membership changes and backups are
        refused.
        """
        self._exposed_nodes[self.leader.node] = self.leader.number
        return self.leader.node

    @property
    def url(self) -> str:
        """The address of node 1 for Redis clients, as in `redis.from_url(cluster.url)`."""
        return f"redis://{HOST}:{self._open_port().number}"

    def _open_port(self) -> RedisPort:
        with self._lock:
            if self._port is None:
                self._port = RedisPort(self)
            return self._port

    def replace(self, node: RaftNode | RedisClient) -> None:
        """Turn a program's own node into node 1 of this cluster, until the cluster is closed.

        The cluster gets its machines and handlers. The object stays the same, so it does not matter
        where the program has imported it, or which of its commands are bound to routes.

        Its callbacks stay its own. They run for node 1's events, from `start` until `shutdown`.

        Given a program's client of redis-py, blocking or for asyncio, this connects it to `url`.
        """
        if not isinstance(node, RaftNode):
            if not hasattr(node, "connection_pool"):
                raise TypeError(
                    f"replace takes a node or a Redis of redis-py, not a {type(node).__name__}; "
                    "give any other client cluster.url"
                )
            self._restores.append(self._open_port().redirect(node))
            return
        with self._lock:
            for kind in node.machines:
                self._program.add(kind)
            self._program.update(handlers_of(node))
            callbacks = ReplacedCallbacks(node, self._events, self.settle)
            self._restores.append(stand_in(node, self._replicas[0].node, callbacks))
            self._replicas[0].callbacks.forward_to(callbacks.notify)
            self._replaced.append(callbacks)
            self._exposed_nodes[node] = 1

    # Faults and time

    @property
    def now(self) -> datetime:
        """The time in the cluster, which starts on 2026-01-01."""
        return BEGINNING + timedelta(seconds=self._timeline.seconds)

    def pass_time(self, seconds: float | timedelta) -> None:
        """Advance the clock, so that items expire, timers run and blocked commands time out."""
        if isinstance(seconds, timedelta):
            seconds = seconds.total_seconds()
        if seconds < 0:
            raise ValueError("time cannot go back")

        with self._lock:
            until = self._timeline.seconds + seconds
            while self._step(until):
                continue
            self._timeline.seconds = max(self._timeline.seconds, until)
            self._group.append(_entry.KIND_NOOP)  # the nodes take the cluster's time from entries
            self.settle()

    def _step(self, until: float) -> bool:
        """Advance to the next timer or expiry. Returns False if there is none before `until`."""
        due = self._next_expiry
        at = min(due, self._timeline.next_timer)
        if at >= until:
            return False

        self._timeline.seconds = max(self._timeline.seconds, at)

        # The leader finds expired items by polling, and polls do not run here. Switching its expiry
        # off and on makes it look at once.
        if due <= at:
            expiry = self.leader.replica.memory.expiry
            expiry.lead(False)
            expiry.lead(True)
        self._settle()
        return True

    @property
    def _next_expiry(self) -> float:
        """When the leader will remove the next expired item, in seconds of the timeline.

        That takes a log entry, so without a majority the result is infinity.
        """
        due_ms = self.leader.node.store.databases.next_deadline_ms()
        if due_ms is None or not self._group.has_majority:
            return math.inf

        # The leader waits LATE_MS longer, so that its entry is stamped after the deadline. We
        # advance by at least 1 ms, so that an overdue item cannot keep the clock from moving.
        left_ms = due_ms + LATE_MS - self._timeline.epoch_ms()
        return self._timeline.seconds + max(left_ms, 1) / 1000

    def change_leader(self) -> None:
        """Make the next reachable node the leader."""
        with self._lock:
            self._group.elect()
            self.settle()

    @contextlib.contextmanager
    def cut(self, node: int, *more: int) -> Iterator[None]:
        """Disconnect nodes (1, 2, ...) for a `with` block. They catch up when it exits.

        Commands are refused while a majority is disconnected.
        """
        chosen = {self._replica(number).number for number in (node, *more)}
        self._set_cut(self._group.cut | chosen)
        try:
            yield
        finally:
            self._set_cut(self._group.cut - chosen)

    def _set_cut(self, cut: set[int]) -> None:
        with self._lock:
            if cut != self._group.cut:
                self._group.set_cut(cut)
            self.settle()

    def _replica(self, number: int) -> InProcessReplica:
        if not 1 <= number <= len(self._replicas):
            raise ValueError(f"there is no node {number}, but 1 to {len(self._replicas)}")
        return self._replicas[number - 1]

    def restart(self) -> None:
        """Restart all nodes.

        One recovers from a new snapshot, one from an older snapshot and the rest of the log, and
        the others from the log alone.
        """
        with self._lock:
            before = self._snapshot
            self._snapshot = self._write_snapshot()
            self._stop_nodes()
            self._start_nodes([self._snapshot, before])

    def upgrade(self, *machines: type[Machine]) -> None:
        """Restart all nodes with new versions of machines, keeping their state.

        Each replaces the machine of the same name. The commands so far are compared first. Raises
        CommandError for a change that a real cluster would refuse.
        """
        for kind in machines:
            # Check the class and the earlier versions that it lists.
            for cls in classes_of(kind).values():
                shape_of(cls)  # an invalid class raises here, before any node has stopped
            check_machine(kind)

        with self._lock:
            # Record the old schemas, from which the migration will start. If an earlier upgrade was
            # refused, this fails again, but that must not block the corrected one.
            with contextlib.suppress(CommandError):
                self._migrate()
            self.check()

            # A new version takes its predecessor's place. Only new machines remain in `added`.
            added = {kind.machine_name: kind for kind in machines}
            known = [added.pop(machine.machine_name, machine) for machine in self._program.machines]

            # The old entries cannot be compared under the new program, so the log and the history
            # begin anew from a snapshot. Its `command_count` is a position in the new history.
            base = self._write_snapshot()._replace(command_count=0)
            self._stop_nodes()
            self._group.entries = RecordedEntries(base)
            self._history = History()
            self._snapshot = base
            self._program = ProgramCode(self._is_used, {**self._program}, [*known, *added.values()])
            with self._events.held():  # a callback may call the new version of a machine
                self._start_nodes([])
                self._migrate()
            self._settle()

    def plan(self, *machines: type[Machine]) -> dict[str, list[Any]]:
        """Check a release as `pyraft-fast versions --program` does, and change nothing.

        Pass all machines of that release. It passes if the list "refused" is empty. "changes" and
        "costs" have further lines, and "plan" has the verdict on each path.
        """
        with self._lock:
            with contextlib.suppress(CommandError):  # as in `upgrade`
                self._migrate()
            store = read_stores(self._write_snapshot().path, lambda _: True)
        return machine_forecast(store, machines_over(store, machines).versions)

    def _stop_nodes(self) -> None:
        """Stop all replicas for a restart, and run the callbacks of their shutdown."""
        if self._port is not None:
            self._port.disconnect_all()
        for old in self._replicas:
            # A loop that a callback has started must end, since it will be started again. Other
            # loops belong to the test, and outlive a restart.
            if self._has_callbacks(old):
                old.node.shutdown_event.set()
            old.abort()
            self._program.dismiss(old.node)
        self._events.run()
        for old in self._replicas:
            old.callbacks.stop(0)

    def _has_callbacks(self, replica: InProcessReplica) -> bool:
        replaced = self._replaced if replica.number == 1 else []
        return replica.callbacks.has_any() or any(one.callbacks.has_any() for one in replaced)

    def _start_nodes(self, snapshots: Sequence[Checkpoint]) -> None:
        """Replace all replicas. Node 1 starts from `snapshots[0]`, node 2 from the next, and so on.

        The remaining nodes replay the whole log, on top of the checkpoint at which it begins.
        """
        self._group.starts += 1  # new sessions, or new batches would be skipped as duplicates
        for place, old in enumerate(self._replicas):
            saved = snapshots[place] if place < len(snapshots) else self._group.entries.base

            # Calls that are still being retried find the new replica through `successor`.
            old.successor = self._replicas[place] = self._start(old.number, saved)

        # The node objects that the test holds take over the attributes of the new nodes.
        for node, number in self._exposed_nodes.items():
            become(node, self._replica(number).node)

        self._group.elect(self._group.leader)
        self.settle()

    def _write_snapshot(self) -> Checkpoint:
        """Have the leader write a snapshot. `saving.index` is the last entry that it covers."""
        path = self.leader.node.checkpoint()
        return Checkpoint(path, self.leader.saving.index, len(self._history.results))

    @property
    def leader(self) -> InProcessReplica:
        """The replica that runs the machines' writes."""
        return self._replicas[self._group.leader - 1]

    @property
    def records(self) -> list[bytes]:
        """The entries of the log."""
        return self._group.entries.records

    # The `PortOwner` protocol

    def new_connection(self) -> Connection:
        """Return a connection to node 1."""
        return self._replicas[0].new_connection()

    def run_until(self, action: Callable[[], object], is_done: Callable[[], bool]) -> None:
        """Run `action` in the loop, and advance the clock until `is_done` or for a few seconds."""
        with self._lock:
            self.settle()
            self._timeline.call_soon(action)
            self._settle()
            until = self._timeline.seconds + ANSWER_SECONDS_MAX
            while not is_done() and self._step(until):
                continue

    def advance_to(self, seconds: float) -> None:
        """Advance the clock to this time of the timeline, unless it is later already."""
        with self._lock:
            self.pass_time(max(0, seconds - self._timeline.seconds) + ENTRY_SECONDS)

    # The `InProcessOwner` protocol

    def is_test_thread(self) -> bool:
        """Whether the caller is in the thread that created the cluster."""
        return self._test_thread == threading.get_ident()

    def snapshot_path(self, index: int) -> str:
        """Return the path for a snapshot that covers the log up to `index`."""
        if self._folder is None:
            self._folder = tempfile.TemporaryDirectory(prefix="pyraft-fast-test-")
        return os.path.join(self._folder.name, str(index))

    def run(self, start: Callable[[], Future]) -> Reply:
        """Start a call, and run all that follows from it at the current time."""
        with self._lock:
            self.settle()  # the nodes first agree on a handler that the test has just added
            reply = Reply.following(self, start())
            self._settle()
            return reply

    def settle(self) -> None:
        """Run whatever is due now, including the nodes' periodic work."""
        with self._lock:
            self._timeline.poll()
            self._settle()

    def wait_for(self, future: Reply, seconds: float | None) -> bool:
        """Advance the clock until the future is done, and return True.

        A command that blocks without a timeout may need somebody else's write. In a background
        thread we return False, and the caller really waits, since the test may still write. In the
        test's own thread that would hang, so we raise an error once no timer is left.

        Raises NoAnswer if the answer would take more than `seconds` of simulated time.
        """
        with self._lock:
            until = math.inf if seconds is None else self._timeline.seconds + seconds
            while not future.done():
                if future.blocked_until() == math.inf and not self.is_test_thread():
                    return False
                if self._timeline.running_thread:
                    raise RaftException("a handler or callback must not wait for a command")

                at = min(self._next_expiry, self._timeline.next_timer)
                if at > until:
                    raise NoAnswer(f"no answer within {seconds} s of the cluster's time")
                if at == math.inf:
                    raise RaftException(
                        f"{future.cmd[0]} would wait forever: write first, or call it with "
                        "`cluster.later`, write, and then get the answer"
                    )
                self._step(at + ENTRY_SECONDS)  # `_step` needs a limit that lies beyond `at`
            return True

    def run_until_blocked(self, future: Reply) -> float:
        """Advance the clock until a command is answered, or blocks to wait for a change.

        Returns the seconds until that wait times out, or infinity if there is no such timeout.
        """
        with self._lock:
            while not future.done() and future.blocked_until() is None:
                if not self._step(self._timeline.next_timer + ENTRY_SECONDS):
                    break
            until = None if future.done() else future.blocked_until()
            return math.inf if until is None else until - self._timeline.seconds

    def _settle(self) -> None:
        """Run the loop, without polls, until it is idle. Raises RaftException if a node failed."""
        if self._timeline.running_thread:  # we are inside the loop, which goes on when we return
            return
        self._run_loop()
        while self._events.is_due():
            self._events.run()
            self._run_loop()

        # A node turns anything that a handler raises into an error reply. But Ctrl-C or
        # `pytest.fail` is meant for the test, so we raise it again here.
        interruption = self._history.interruption
        self._history.interruption = None
        if interruption is not None:
            raise interruption
        for replica in self._replicas:
            # A node that fails while it is starting or stopping gets no exit status or reason.
            # Reading `exit_status` also keeps a failure from becoming the exit status of pytest.
            if replica.state.has_failed and replica.node.exit_status:
                raise RaftException(f"node {replica.number} has failed: {replica.node.exit_reason}")

    def _run_loop(self) -> None:
        """Run the loop in this thread, until it is idle or a program's callback is due."""
        for replica in self._replicas:
            replica.reserve_data()
        self._timeline.run(self._events.is_due)

    # Comparing

    def check(self) -> None:
        """Compare the effect of every command across the nodes and with replays of the log.

        Raises Differs, an AssertionError. The fixture does this after each test.
        """
        if self._port is not None and self._port.errors:
            raise self._port.errors.pop(0)
        with self._lock:
            self._set_cut(set())
            self._replay()
        if self._history.differences:
            # The report decodes stored values, except those of fields that are declared as bytes.
            shapes = map(shape_of, self._program.machines)
            plain_bytes = {place for shape in shapes for place in shape.plain_bytes}
            raise Differs(format_report(self._history, plain_bytes))

    def _replay(self) -> None:
        """Run the log from its beginning on a new node, here and in another process."""
        # Start the twin first, so that both replays run in parallel. It is only needed if there are
        # handlers: a replay stores the results of machines' writes without running them.
        twin = None
        if self._program:  # as a mapping, it holds only the handlers
            with self._warn_if_not_compared():
                locations = self._program.locations()
                twin = shared_twin()
                twin.begin(locations, self._group.entries)

        replay_log(self._program, self._group.entries, self._history, "on a new node")

        if twin is not None:
            with self._warn_if_not_compared():
                for number, result in enumerate(twin.results()):
                    self._history.compare(number, "in another process", result)

    @contextlib.contextmanager
    def _warn_if_not_compared(self) -> Iterator[None]:
        """Turn a failure to compare into a warning."""
        try:
            yield
        except (NotFound, NotRun) as error:
            # Level 5 skips this function, contextlib, `_replay` and `check`.
            warnings.warn(NotCompared(f"{error}: {NOT_COMPARED_TEXT}"), stacklevel=5)

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, kind: object, error: object, at: object) -> None:
        """Compare the nodes, as `check` does, unless something else went wrong."""
        try:
            if error is None:
                self.check()
        finally:
            self.close()

    def close(self) -> None:
        """Stop the nodes, end other threads' waits, restore replaced nodes, remove snapshots."""
        with self._lock:
            if self._port is not None:
                self._port.close()
            for replica in self._replicas:
                replica.node.shutdown()
                replica.waits.end_all(ClusterDown("the test cluster was closed"))
                if self._has_callbacks(replica) and not replica.state.is_stopping:
                    replica.abort()  # `on_shutdown` must find its node stopped
            self._events.run()
            for replica in self._replicas:
                replica.callbacks.stop(0)
            for replaced in self._replaced:
                replaced.callbacks.stop(0)

            while self._restores:
                self._restores.pop()()
            self._exposed_nodes.clear()
        if self._folder is not None:
            self._folder.cleanup()


def answer_of(answer: Any) -> Any:
    """Wait for a reply. Errors are raised without our frames in their traceback."""
    __tracebackhide__ = True
    try:
        return answer.get(None)
    except RaftException as error:
        raise error.with_traceback(program_frames(error.__traceback__)) from error.__cause__


class Waiting(Proxy):
    """A machine's commands as calls that return their result directly."""

    _calls: Calls

    def __init__(self, kind: type[Machine], ask: Ask) -> None:
        super().__init__(kind, _calls=Calls(kind, ask))

    def __getattr__(self, name: str) -> Callable[..., Any]:
        call = getattr(self._calls, name)

        def run(*args: Any, **kwargs: Any) -> Any:
            __tracebackhide__ = True
            return answer_of(call(*args, **kwargs))

        run.__name__ = name
        run.__doc__ = call.__doc__
        run.__qualname__ = f"{self._kind.__qualname__}.{name}"  # as pytest shows it
        return run


class Later:
    """The value of `cluster.later`, whose calls return futures instead of waiting."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def __getitem__[M: Machine](self, kind: type[M]) -> type[M]:
        self._cluster.handlers.add(kind)
        return Calls(kind, self._cluster._call)  # type: ignore[return-value]
