"""One node of a test cluster, built from a real node's parts but without ports or processes.

Commands take the same path as in `serving.process.service`: writes are batched, reads wait for a
read index, and blocking calls wait for data. Connections, clock skew and nodes of other versions
are left out.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from pyraft_fast._entry import header
from pyraft_fast.errors import ClusterDown, CommandError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.node import RaftNode
from pyraft_fast.replay.watching import Watch
from pyraft_fast.serving.clients.calls import Call
from pyraft_fast.serving.clients.connection_commands import COMMANDS
from pyraft_fast.serving.clients.front import Front
from pyraft_fast.serving.clients.waiting import Waits
from pyraft_fast.serving.process.engine import Engine
from pyraft_fast.serving.process.facts import gather
from pyraft_fast.serving.replica.apply import Applier
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.propose import SWEEP_SECONDS, Proposer
from pyraft_fast.serving.replica.reader import Reader
from pyraft_fast.serving.replica.reads import ReadQueue
from pyraft_fast.serving.replica.roles import LETTERS, NO_ROLE
from pyraft_fast.serving.replica.rows import Rows
from pyraft_fast.serving.upgrades.programs import is_built_in
from pyraft_fast.serving.upgrades.versions import VersionOwner, Versions
from pyraft_fast.storage.disk import OsDisk
from pyraft_fast.storage.snapshot import write_snapshot
from pyraft_fast.testing.history import History, Recorder
from pyraft_fast.testing.programs import BuiltIn, Program
from pyraft_fast.worker.data.agreement import SYSTEM_OFFSET, unpinned
from pyraft_fast.worker.data.copies import copied
from pyraft_fast.worker.worker import MergedWorker

PORT: Final = 5010  # only for node addresses; nothing listens on it
CLUSTER: Final = 1
Function = Callable[..., Any]


class Log(Protocol):
    """What a replica needs from its cluster."""

    @property
    def thread(self) -> int:
        """The thread that is currently running commands."""

    def append(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Put a batch into the log, if there is a majority."""

    def ask_index(self, replica: Replica, context: int) -> None:
        """Release this round of reads once the replica has applied everything committed so far."""

    def submit(self, replica: Replica, call: Call) -> None:
        """Run a command as if it had been sent to this replica."""

    def wait_for(self, future: Future, seconds: float | None) -> None:
        """Let time pass until there is an answer."""


class SameProgram(Versions):
    """All replicas run the same program, so its handler table defines every command."""

    def look(self) -> None:
        """Do nothing, because other replicas cannot have other versions."""

    def dispatch(self, offset: int, name: str, function: Function) -> Function:
        """See `Versions`."""
        return function

    def logged(self, offset: int, name: str, own: Function | None) -> Function | None:
        """See `Versions`."""
        if own is None or offset == SYSTEM_OFFSET or is_built_in(name.lower(), own):
            return super().logged(offset, name, own)
        return own


class Reads(Rows):
    """Rows that report exceptions from read handlers in the same way as those from writes."""

    history: History

    def _reading(self, function: Function) -> Function:
        run = super()._reading(function)

        def read(node: Any, words: Any) -> Any:
            try:
                return run(node, words)
            except RaftException:
                raise
            except BaseException as error:
                raise self.history.failure(unpinned(str(words[0]).lower()), error) from error

        return read


class Reply(Future):
    """The answer to a command. Waiting for it advances simulated time, not real time."""

    __slots__ = ("log",)

    log: Log

    def get(self, timeout: float | None = None) -> Any:
        """See `Future`."""
        if not self.done():
            self.log.wait_for(self, timeout)
        return super().get(0)


class Seat(Engine):
    """Replaces a node's engine, and passes its commands to the replica."""

    def __init__(self, replica: Replica) -> None:
        super().__init__(replica.node, replica.node.settings)
        self._replica = replica
        self._service = replica  # type: ignore[assignment]  # as far as it is asked

    def in_loop(self) -> bool:
        """See `Engine`."""
        return self._replica.log.thread == threading.get_ident()

    @property
    def snapshot_index(self) -> int:
        """Always 0, because the test cluster manages snapshots itself."""
        return 0

    def facts(self) -> dict[str, Any]:
        """The node's facts, without those about clients, files and the consensus process."""
        known = gather(self._host, self.settings, None)
        state = LETTERS.get(self.role, "c")
        return {**known, "role": self.role, "state": state, "index": self.applied_index}

    def reset_stats(self) -> None:
        """See `Engine`."""

    def submit(self, words: Sequence[Any], offset: int = 0) -> Future:
        """See `Engine`."""
        if self._replica.handling and self.in_loop():
            return super().submit(words, offset)
        reply = Reply(words, offset)
        reply.log = self._replica.log
        if isinstance(words, (str, bytes)):
            reply.set(CommandError(f"a command is a list of words, not {words!r:.200}"))
        else:
            self._replica.log.submit(self._replica, Call(copied([*words]), offset, reply))
        return reply


class Unsynced(OsDisk):
    """A disk that skips syncing, because tests never lose power."""

    def fdatasync(self, fd: int) -> None:
        """See `Disk`."""

    def fsync_dir(self, folder: str) -> None:
        """See `Disk`."""


class Replica:
    """One node. `number` is its id, and `where` names it in messages.

    It starts after the first `done` commands of the history. Without `start`, it accepts no
    commands of its own.
    """

    def __init__(
        self, number: int, program: Program, log: Log, loop: Any, history: History, where: str,
        done: int = 0, start: int = 0,
    ) -> None:  # fmt: skip
        self.number = number
        self.log = log
        self.is_cut = False
        worker = MergedWorker(None, BuiltIn())
        node = self.node = RaftNode(str(number), f"127.0.0.1:{PORT + 10 * number}", worker=worker)
        self.role = NO_ROLE._replace(role="follower", term=1, serving=True)
        self.status: dict[str, Any] = {}
        self.started_ms = 0
        self._loop = loop
        self._is_armed = False
        self.dirty: list[Origin] = []
        versions = SameProgram(node, loop, VersionOwner(), node.settings.folder)
        self.rows = Reads(node, versions, COMMANDS)
        self.rows.history = history
        self.proposer = Proposer(loop, self.dirty, lambda: self.front.resume(), self._arm)
        self.read_queue = ReadQueue(loop, self, self.dirty, node.settings.reads, self._arm)
        self.applier = Applier(
            node, self.rows, self.proposer, self.read_queue, self.dirty, lambda: None,
            Watch(node.store, Recorder(node.store, history, where, done)),
        )  # fmt: skip
        self.applier.incarnation = number
        reader = Reader(node, self.proposer, self.read_queue, self.rows.stopwatch)
        self.front = Front(loop, self.rows, reader, lambda: None)
        self.shard = self  # it plays both parts for the engine
        self.waits = self.rows.waits = Waits(loop, self.front)
        node.engine = Seat(self)
        program.install(node)
        if start:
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

    def lease(self) -> tuple[int, int] | None:
        """See `ReadSink`."""
        return None

    # The part of Service that the engine uses

    @property
    def handling(self) -> bool:
        """Whether a handler is running."""
        return self.applier.applying or self.front.reader.alone or self.front.reader.reading

    def call(self, call: Call) -> None:
        """Submit a command on behalf of a handler."""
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
        self.waits.look()
        try:
            self.applier.record(record)
        finally:
            hits = self.waits.look_away()
        self.waits.touched(hits)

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
            self._loop.call_later(SWEEP_SECONDS, self._sweep)

    def _sweep(self) -> None:
        self._is_armed = False
        now = self._loop.time()
        self.proposer.sweep(now)
        self.read_queue.sweep(now)
        if not (self.proposer.idle and self.read_queue.idle):
            self._arm()

    # Snapshots

    def write(self, path: str) -> None:
        """Write a snapshot of the current data."""
        store = self.node.store
        write_snapshot(path, self.applier.meta(CLUSTER), store.dump_items(), Unsynced())

    def load(self, path: str) -> None:
        """Begin from a snapshot."""
        for _ in self.applier.load(path):
            continue

    def stop(self) -> None:
        """Stop the replica, and fail all pending calls."""
        error = ClusterDown(f"node {self.number} was restarted")
        self.waits.end_all(error)
        self.proposer.drop_session(error)
        self.read_queue.refuse_all(error)
        self.settle()
