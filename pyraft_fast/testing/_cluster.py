"""A cluster for tests: several nodes in one process, with one log and a simulated clock.

Nothing blocks and nothing runs in the background. A command takes the same path as on real nodes,
through one node and the log into the data of all, and its reply is ready when the call returns.
"""

from __future__ import annotations

import contextlib
import math
import os
import shutil
import tempfile
import threading
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any, Final, TypeVar

from pyraft_fast._commands.state import ttl_pause
from pyraft_fast._commands.state.agreement import AGREE, LEVEL, SYSTEM_OFFSET, Agreement
from pyraft_fast._native import _entry
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    MembershipError,
    NoAnswer,
    RaftException,
    program_frames,
)
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Ask, Calls
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.node import RaftNode
from pyraft_fast.testing._elsewhere import NotRun, elsewhere
from pyraft_fast.testing._entries import Checkpoint, RecordedEntries
from pyraft_fast.testing._history import History
from pyraft_fast.testing._importer import stop_script
from pyraft_fast.testing._nodes import become, handlers_of, stand_in
from pyraft_fast.testing._programs import NotFound, ProgramCode
from pyraft_fast.testing._replay import play
from pyraft_fast.testing._replica import InProcessReplica
from pyraft_fast.testing._replies import Reply
from pyraft_fast.testing._report import Differs, text_of
from pyraft_fast.testing._timeline import Timeline

M = TypeVar("M", bound=Machine)
BEGINNING: Final = datetime(2026, 1, 1, tzinfo=timezone.utc)
ENTRY_SECONDS: Final = 0.001  # between two entries


UNSEEN: Final = (
    "so its commands were not run in another process, which would reveal a dependence on the "
    "order of a set or on a variable"
)


class NotCompared(UserWarning):
    """Part of the comparison was skipped; the message says why."""


class Cluster:
    """Runs a program's commands on several nodes in one process.

    `handlers` is a handler table. Machines that are not listed here are added on first use, as in
    `cluster[Orders]`.
    """

    def __init__(
        self, *machines: type[Machine], nodes: int = 3, handlers: Mapping[str, Any] | None = None
    ) -> None:
        stop_script()
        if nodes < 1:
            raise ConfigError(f"a cluster needs at least one node, not {nodes}")
        self._lock = threading.RLock()
        self.thread = threading.get_ident()  # the thread that is using the cluster
        self._test_thread = self.thread
        self._timeline = Timeline()
        self._history = History()
        self._program = ProgramCode(self._is_used)
        self._entries = RecordedEntries()
        self._term = 0
        self._folder: tempfile.TemporaryDirectory[str] | None = None
        self._snapshot = Checkpoint()  # the newest
        self._starts = 1
        self._held: dict[RaftNode, int] = {}  # nodes that the test has, which outlive restarts
        self._restores: list[Callable[[], None]] = []  # of the nodes that were replaced
        self._replicas = [self._make(number) for number in range(1, nodes + 1)]
        self._lead(self._replicas[0])
        self._agree()
        self._program.update(handlers or {})
        for kind in machines:
            self._program.add(kind)

    def _is_used(self, name: str) -> bool:
        """Whether the log has a command."""
        return any(step.name == name for step in self._history.done)

    @contextlib.contextmanager
    def _working(self) -> Iterator[None]:
        """Give the calling thread exclusive use of the cluster."""
        with self._lock:
            self.thread = threading.get_ident()
            yield

    def _make(self, number: int, done: int = 0) -> InProcessReplica:
        return InProcessReplica(
            number, self._program, self, self._timeline, self._history, f"on node {number}", done,
            self._starts,
        )  # fmt: skip

    def _agree(self) -> None:
        """Raise the agreement level to that of this release."""
        self._write_system([AGREE, 0, Agreement(level=LEVEL).encode()])

    def _migrate(self) -> None:
        """Record the schemas of the machines, and run the migrations that are due."""
        versions = self._leader.node.machines.versions
        for lineage in versions.lineages.values():
            for words in versions.entries_at_once(lineage):
                self._leader.proposer.write_ahead(words, SYSTEM_OFFSET)
                self._settle()

    def _write_system(self, words: list[Any]) -> None:
        batch = _entry.Batch()
        batch.add(words, SYSTEM_OFFSET)
        self._write(_entry.KIND_COMMANDS, 1, batch.take())
        self._settle()

    # Commands

    def __getitem__(self, kind: type[M]) -> M:
        """The commands of a machine, which answer at once: `cluster[Orders].add("a", "pen", 3)`."""
        __tracebackhide__ = True
        self._program.add(kind)
        return AtOnce(kind, self._call)  # type: ignore[return-value]

    @property
    def later(self) -> Later:
        """Calls that may be answered later: `cluster.later[Queue].take(60)`.

        The result has `done()` and `get()`. `get()` advances the clock until the reply is ready.
        """
        return Later(self)

    def command(self, *words: Any) -> Any:
        """Run a command as a client would send it, and return its answer or raise its error."""
        __tracebackhide__ = True
        return answer_of(self._submit(words))

    def _call(self, words: list[Any]) -> Future:
        return self._leader.node.machines.submit_pinned(self._submit, words)

    def _submit(self, words: Sequence[Any]) -> Future:
        answer: Future = self._leader.node.engine.submit(words)
        return answer

    @property
    def handlers(self) -> ProgramCode:
        """The handler table of all nodes: `cluster.handlers["cas"] = [do_cas, "we", 3, 3]`."""
        return self._program

    @property
    def node(self) -> RaftNode:
        """The current leader, for code that needs a node."""
        self._held[self._leader.node] = self._leader.number
        return self._leader.node

    def replace(self, node: RaftNode) -> None:
        """Turn a program's own node into node 1 of this cluster, until the cluster is closed.

        The cluster gets its machines and handlers. The object stays the same, so it does not matter
        where the program has imported it, or which of its commands are bound to routes.
        """
        with self._working():
            for kind in node.machines:
                self._program.add(kind)
            self._program.update(handlers_of(node))
            self._restores.append(stand_in(node, self._replicas[0].node))
            self._held[node] = 1

    # Faults and time

    @property
    def now(self) -> datetime:
        """The time in the cluster."""
        return BEGINNING + timedelta(seconds=self._timeline.seconds)

    def pass_time(self, seconds: float | timedelta) -> None:
        """Advance the clock, so that items expire, timers run and blocked commands time out."""
        if isinstance(seconds, timedelta):
            seconds = seconds.total_seconds()
        if seconds < 0:
            raise ValueError("time cannot go back")
        with self._working():
            until = self._timeline.seconds + seconds
            while self._step(until):
                continue
            self._timeline.seconds = max(self._timeline.seconds, until)
            self._tick()

    def _step(self, until: float) -> bool:
        """Advance to the next event. Returns False if there is none before `until`."""
        due, timer = self._next_expiry, self._timeline.next_timer
        at = min(due, until if timer is None else timer)
        if at >= until:
            return False
        self._timeline.seconds = max(self._timeline.seconds, at)
        if due <= at:
            self._tick()
        self._settle()
        return True

    @property
    def _next_expiry(self) -> float:
        """When the next item expires. Only a log entry can remove it, which takes a majority."""
        due_ms = self._leader.node.store.databases.next_deadline_ms()
        return math.inf if due_ms is None or not self._has_majority else (due_ms - _ms(0)) / 1000

    def _tick(self) -> None:
        """Append an empty entry, which advances the log's clock."""
        if self._has_majority:
            self._write(_entry.KIND_NOOP)
        self._settle()

    def change_leader(self) -> None:
        """Make the next reachable node the leader."""
        with self._working():
            at = self._replicas.index(self._leader)
            order = self._replicas[at + 1 :] + self._replicas[: at + 1]
            self._lead(next((replica for replica in order if not replica.is_cut), self._leader))

    def _lead(self, leader: InProcessReplica) -> None:
        self._leader = leader
        self._term += 1
        self._assign_roles()
        self._tick()
        if ttl_pause.is_paused(leader.node.store.databases):
            self._tick()

    def _assign_roles(self) -> None:
        """A node without a majority knows no leader, as a real one does after a moment."""
        leader = self._leader.node
        for replica in self._replicas:
            is_served = self._has_majority and not replica.is_cut
            role = "leader" if replica is self._leader else "follower"
            replica.role = replica.role._replace(
                role=role if is_served else "candidate",
                term=self._term,
                leader_nid=leader.nid if is_served else "",
                leader_addr=leader.addr if is_served else "",
            )
            replica.serve(is_served)
        for replica in self._replicas:
            replica.stage.lead(replica.role.role == "leader")
            replica.timers.lead(replica.role.role == "leader")
        for replica in self._replicas:
            if replica.proposer.oldest_staged:
                replica.proposer.resend()

    @contextlib.contextmanager
    def cut(self, node: int, *more: int) -> Iterator[None]:
        """Disconnect nodes (1, 2, ...) for a `with` block. They catch up when it exits.

        Commands are refused while a majority is disconnected.
        """
        chosen = [self._replica(number) for number in (node, *more)]
        with self._working():
            for replica in chosen:
                replica.is_cut = True
            self._reach()
        try:
            yield
        finally:
            with self._working():
                for replica in chosen:
                    self._now(replica).is_cut = False
                self._reach()

    def _replica(self, number: int) -> InProcessReplica:
        if not 1 <= number <= len(self._replicas):
            raise ValueError(f"there is no node {number}, but 1 to {len(self._replicas)}")
        return self._replicas[number - 1]

    @property
    def _has_majority(self) -> bool:
        return 2 * sum(not replica.is_cut for replica in self._replicas) > len(self._replicas)

    def _reach(self) -> None:
        """Adjust to a change in which nodes are reachable."""
        was_served = self._leader.role.serving
        self._assign_roles()
        if self._leader.is_cut and self._has_majority:
            self.change_leader()
        elif self._has_majority and not was_served:
            self._lead(self._leader)
        self._settle()

    def restart(self) -> None:
        """Restart all nodes.

        One recovers from a new snapshot, one from an older snapshot and the rest of the log, and
        the others from the log alone.
        """
        with self._working():
            self._settle()
            before, self._snapshot = self._snapshot, self._write_snapshot()
            self._restart([self._snapshot, before])

    def upgrade(self, *machines: type[Machine]) -> None:
        """Restart all nodes with new versions of machines, keeping their state.

        Each replaces the machine of the same name. The commands so far are compared first. Raises
        CommandError for a change that a real cluster would refuse.
        """
        with self._working():
            with contextlib.suppress(CommandError):  # an earlier upgrade was refused, and said so
                self._migrate()
            self.check()
            names = {kind.machine_name: kind for kind in machines}
            known = [names.pop(machine.machine_name, machine) for machine in self._program.machines]
            base = self._write_snapshot()._replace(done=0)
            self._entries = RecordedEntries(base, self._leader.applier.index)
            self._history, self._snapshot = History(), base
            self._program = ProgramCode(self._is_used, {**self._program}, [*known, *names.values()])
            self._restart([])
            self._migrate()

    def _restart(self, snapshots: Sequence[Checkpoint]) -> None:
        """Restart each node from its snapshot, or from the start of the log if it has none."""
        self._starts += 1
        for place, old in enumerate(self._replicas):
            saved = snapshots[place] if place < len(snapshots) else self._entries.base
            old.stop()
            self._program.dismiss(old.node)
            new = self._replicas[place] = self._make(old.number, saved.done)
            new.is_cut = old.is_cut
            if saved.path:
                new.load(saved.path)
        for node, number in self._held.items():
            become(node, self._replica(number).node)
        self._lead(self._now(self._leader))

    def _write_snapshot(self) -> Checkpoint:
        if self._folder is None:
            self._folder = tempfile.TemporaryDirectory(prefix="pyraft-fast-test-")
        path = os.path.join(self._folder.name, str(self._entries.last))
        if not os.path.exists(path):
            self._leader.write(path)
        return Checkpoint(path, len(self._history.done))

    # The `replica.ReplicaLog` protocol

    def append(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Append a batch to the log, if there is a majority."""
        if self._has_majority:
            self._write(_entry.KIND_COMMANDS, count, payload, (origin, start, batch))
            self._timeline.call_soon(self._deliver)

    @property
    def next_time_ms(self) -> int:
        """The time of the next entry."""
        return _ms(self._timeline.seconds + ENTRY_SECONDS)

    @property
    def leader(self) -> InProcessReplica:
        """The replica that runs the machines' writes."""
        return self._leader

    def _write(self, kind: int, *what: Any) -> None:
        """Append an entry; see `RecordedEntries.add`."""
        self._timeline.seconds += ENTRY_SECONDS
        self._entries.add(kind, self._term, _ms(self._timeline.seconds), *what)

    def ask_index(self, replica: InProcessReplica, context: int) -> None:
        """Give a replica the commit index for a round of reads."""
        if self._has_majority and not replica.is_cut:
            index, now_ms = self._entries.last, _ms(self._timeline.seconds)
            self._timeline.call_soon(
                lambda: replica.read_queue.came_back(context, index, now_ms, replica.applier.index)
            )

    @property
    def size(self) -> int:
        """The number of nodes."""
        return len(self._replicas)

    @property
    def records(self) -> list[bytes]:
        """The entries of the log."""
        return self._entries.records

    def is_test_thread(self) -> bool:
        """Whether the caller is in the thread that created the cluster."""
        return self._test_thread == threading.get_ident()

    def run(self, replica: InProcessReplica, action: Callable[[InProcessReplica], object]) -> None:
        """Run an action on a replica, and then all that follows from it at the current time."""
        with self._working():
            action(self._now(replica))
            self._settle()

    def settle(self) -> None:
        """Run whatever is due now."""
        with self._working():
            self._settle()

    def _now(self, replica: InProcessReplica) -> InProcessReplica:
        """The replica that has replaced this one after restarts, or else itself."""
        return self._replicas[replica.number - 1]

    def transfer(self, nid: str) -> bool:
        """Make a node the leader, or the next one. Raises RaftException."""
        chosen = next((replica for replica in self._replicas if replica.node.nid == nid), None)
        if not self._has_majority:
            raise ClusterDown("there is no leader to hand over")
        if not nid:
            self.change_leader()
        elif chosen is None or chosen.is_cut:
            raise MembershipError(f"node {nid} is not a member that can be reached")
        else:
            self._lead(chosen)
        return True

    def checkpoint(self, replica: InProcessReplica, filename: str | None) -> str:
        """Write a snapshot, and return the path of it or of its copy."""
        path = self._write_snapshot().path
        self._now(replica).snapshot_index = self._leader.applier.index
        return path if filename is None else str(shutil.copyfile(path, filename))

    def wait_for(self, future: Reply, seconds: float | None) -> bool:
        """Advance the clock until the future is done.

        Returns False in another thread than the test's, if only a write can end the wait.
        """
        with self._working():
            until = math.inf if seconds is None else self._timeline.seconds + seconds
            while not future.done():
                if future.blocked_until() == math.inf and not self.is_test_thread():
                    return False
                timer = self._timeline.next_timer
                at = min(self._next_expiry, math.inf if timer is None else timer)
                if at > until:
                    raise NoAnswer(f"no answer within {seconds} s of the cluster's time")
                if at == math.inf:
                    raise RaftException(
                        f"{future.cmd[0]} would wait forever: write first, or call it with "
                        "`cluster.later`, write, and then get the answer"
                    )
                self._step(at + ENTRY_SECONDS)
            return True

    def run_until_blocked(self, future: Reply) -> float:
        """Advance the clock until a command is answered or blocks. Returns how long it blocks."""
        with self._working():
            while not future.done() and future.blocked_until() is None:
                timer = self._timeline.next_timer
                if timer is None:
                    break
                self._step(timer + ENTRY_SECONDS)
            until = None if future.done() else future.blocked_until()
            return math.inf if until is None else until - self._timeline.seconds

    def _deliver(self) -> None:
        """Apply the log on every reachable node."""
        others = (replica for replica in self._replicas if replica is not self._leader)
        for replica in (self._leader, *others):  # the leader first: the test sees its errors
            if not replica.is_cut:
                for record in self._entries.after(replica.applier.index):
                    replica.take(record)

    def _settle(self) -> None:
        """Run until nothing is left to do at the current time."""
        self._deliver()
        self._timeline.run()
        while any(replica.dirty for replica in self._replicas):
            for replica in self._replicas:
                replica.settle()
            self._timeline.run()
        ended, self._history.ended = self._history.ended, None
        if ended is not None:
            raise ended

    # Comparing

    def check(self) -> None:
        """Compare the effect of every command across the nodes and with replays of the log.

        Raises Differs, an AssertionError. The fixture does this after each test.
        """
        with self._working():
            for replica in self._replicas:
                replica.is_cut = False
            self._deliver()
            self._replay()
        if self._history.differences:
            shapes = map(shape_of, self._program.machines)
            plain_bytes = {place for shape in shapes for place in shape.plain_bytes}
            raise Differs(text_of(self._history, plain_bytes))

    def _replay(self) -> None:
        """Run the log from its beginning on a new node, here and in another process."""
        twin = None
        if self._program:  # only plain handlers run on every node
            with self._warning():
                places = self._program.places()
                twin = elsewhere()
                twin.begin(places, self._entries)
        play(self._program, self._entries, self._history, "on a new node")
        if twin is not None:
            with self._warning():
                for number, done in enumerate(twin.done()):
                    self._history.compare(number, "in another process", done)

    @contextlib.contextmanager
    def _warning(self) -> Iterator[None]:
        """Turn a failure to compare into a warning."""
        try:
            yield
        except (NotFound, NotRun) as error:
            warnings.warn(NotCompared(f"{error}: {UNSEEN}"), stacklevel=5)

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
        """End the waits of other threads, restore replaced nodes, and remove the snapshots."""
        with self._working():
            for replica in self._replicas:
                replica.node.shutdown()
                replica.waits.end_all(ClusterDown("the test cluster was closed"))
            while self._restores:
                self._restores.pop()()
            self._held.clear()
        if self._folder is not None:
            self._folder.cleanup()


def answer_of(answer: Any) -> Any:
    """Wait for a reply. Errors are raised without our frames in their traceback."""
    __tracebackhide__ = True
    try:
        return answer.get(None)
    except RaftException as error:
        raise error.with_traceback(program_frames(error.__traceback__)) from error.__cause__


class AtOnce:
    """A machine's commands as calls that return their result directly."""

    def __init__(self, kind: type[Machine], ask: Ask) -> None:
        self._kind = kind
        self._calls = Calls(kind, ask)

    def __dir__(self) -> list[str]:
        return dir(self._calls)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        call = getattr(self._calls, name)

        def run(*args: Any, **kwargs: Any) -> Any:
            __tracebackhide__ = True
            return answer_of(call(*args, **kwargs))

        run.__name__, run.__doc__ = name, call.__doc__
        run.__qualname__ = f"{self._kind.__qualname__}.{name}"  # as pytest shows it
        return run


class Later:
    """See `Cluster.later`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def __getitem__(self, kind: type[M]) -> type[M]:
        self._cluster.handlers.add(kind)
        return Calls(kind, self._cluster._call)  # type: ignore[return-value]


def _ms(seconds: float) -> int:
    """The log's clock."""
    return round((BEGINNING.timestamp() + seconds) * 1000)
