"""A fake consensus process that runs in the serving loop, and a fake node around a real engine.

`FakeLog` stands for the whole cluster: everything in it is committed. `FakeConsensus` appends
proposals to it and publishes it, with the faults that a test asks for. Like the real process, it
may lose or repeat batches, but never records. It also enforces the same rules: batch numbers have
no gaps, a resent batch is identical, records are not read after their release, and only a sleeping
reader is woken.
"""

import asyncio
import contextlib
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.gate import Gate
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import ExecutedBatch, Ready, RoleStatus
from pyraft_fast._native import _entry
from pyraft_fast._native._system import steady_ms
from pyraft_fast._server.consensus import ConsensusEvents, ConsensusRequest, Shortcut
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.reads import queue as reads
from pyraft_fast._server.writes import propose
from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN, Agreement
from pyraft_fast._store.computed import SIGNATURE
from pyraft_fast._store.store import Store
from pyraft_fast.errors import InvariantError
from tests.support.workers import new_worker

INCARNATION = 77


class FakeLog:
    """The committed entries, and the settings shared by all consensus processes in a test."""

    def __init__(self) -> None:
        self.records: list[bytes] = []
        self.level = LEVEL_MIN  # before the first entry; a real log begins at level 1
        self.rises = False  # True: the level rises by itself, at a moment that tests cannot choose
        self.term = 1  # for new entries
        self.time_ms = 1_000_000
        self.starts = 0
        self.role = RoleStatus("leader", 0, "1", "127.0.0.1:1", True)  # in a term with no entries
        self.fault: Callable[[int, int], str] = lambda start, batch: ""
        self.proposals: list[tuple[int, int]] = []
        self.reads: list[int] = []
        self.by_lease: list[bool] = []  # for each of these reads
        self.lease: tuple[int, int, int] | None = (0, 0, 0)  # the lease that serving sees
        self.requests: list[ConsensusRequest] = []
        self.notes: list[tuple[str, bytes]] = []  # sent by guards
        self.snapshots: list[tuple[str, int, int]] = []
        self.consensus: FakeConsensus | None = None
        self.spawned = 0
        self.snapshot_path = ""
        self.snapshot_index = 0
        self.answer_reads = True
        self.is_behind = False  # True: sent data are still in the pipe
        self.commit = True  # False: proposals are kept, not committed
        self.kept: list[tuple[int, int, int, bytes]] = []

    def append(
        self, payload: bytes, count: int, start: int = 0, batch: int = 0, kind: int = 0
    ) -> None:
        self.records.append(
            _entry.seal(
                kind or _entry.KIND_COMMANDS,
                len(self.records) + 1,
                self.term,
                self.time_ms,
                INCARNATION if batch else 0,
                start,
                batch,
                count,
                payload,
            )
        )

    def append_commands(self, *commands: Sequence[Any]) -> None:
        """Append commands as if from another node, without a session."""
        batch = _entry.Batch()
        for words in commands:
            batch.add(words, 0)
        count = batch.count
        self.append(batch.take(), count)

    def commit_kept(self) -> None:
        self.commit = True
        kept, self.kept = self.kept, []
        for start, number, count, payload in kept:
            self.append(payload, count, start, number)


def first_level_log() -> FakeLog:
    """A log without agreements, in which any name may occur. The node only follows it."""
    log = FakeLog()
    log.level, log.role = 1, log.role._replace(role="follower", leader_nid="2")
    return log


class FakeConsensus:
    """Responds like a consensus process, but runs in the serving loop."""

    pid = 4242
    shortcut: Shortcut | None = None

    def __init__(
        self, log: FakeLog, loop: asyncio.AbstractEventLoop, events: ConsensusEvents
    ) -> None:
        self.log = log
        self.loop = loop
        self.events = events
        if not log.rises:
            events.ready.__self__.agreement.rise.advance = lambda: None
        self.published: int | None = None
        self.named = 0  # index of a snapshot in the ring that serving has not loaded yet
        self.queue: deque[bytes] = deque()
        self.taken = 0
        self.held: list[bytearray] = []  # records that were taken and not released
        self.asleep = False  # the serving side is waiting for the wakeup
        self.has_waiters = False
        self.batches: dict[int, bytes] = {}
        self.dead = self.closed = False
        log.consensus = self
        log.starts += 1
        log.spawned += 1
        self.start = log.starts
        loop.call_soon(self._ready)

    def _ready(self) -> None:
        if self.dead:
            return
        log = self.log
        self.events.ready(
            Ready(9, "1", INCARNATION, self.start, log.snapshot_path, log.snapshot_index)
        )
        self.events.role(log.role)

    def pass_on(self, *batches: Any) -> None:
        for batch in batches:
            self._pass_on(batch)

    def _pass_on(self, batch: Any) -> None:
        """Stamp a computed entry with its time. Only a fake that leads can compute."""
        if not self.dead and isinstance(batch, ExecutedBatch):
            self.log.time_ms = max(self.log.time_ms, batch.time_ms)
            if batch.batch:
                # A change set joins several batches, and carries only one of their numbers.
                for number in range(len(self.batches) + 1, batch.batch):
                    self.batches[number] = SIGNATURE
                self.propose(batch.start, batch.batch, batch.count, batch.payload)
            else:
                self.log.append(batch.payload, batch.count)
                self.loop.call_soon(self.pump)

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        if self.dead:
            return False
        self.numbered(start, batch, payload)
        self.log.proposals.append((start, batch))
        fault = self.log.fault(start, batch)
        if fault == "drop" or start != self.start:
            return False
        if not self.log.commit:
            self.log.kept.append((start, batch, count, payload))
            return False
        for _ in range(2 if fault == "twice" else 1):
            self.log.append(payload, count, start, batch)
        if fault == "late":
            self.loop.call_later(0.01, self.pump)
        elif fault == "die":
            self.loop.call_soon(self.die)
        else:
            self.loop.call_soon(self.pump)
        return False

    def numbered(self, start: int, batch: int, payload: bytes) -> None:
        """Assert that a session's batch numbers have no gaps, and that resends are identical."""
        assert start == self.start, "a batch of another session"
        assert 1 <= batch <= len(self.batches) + 1, f"batch {batch} behind {len(self.batches)}"
        is_same = self.batches.setdefault(batch, payload) == payload
        assert is_same or self.batches[batch].startswith(SIGNATURE), f"another batch {batch}"

    def add(self, count: int, payload: bytes) -> bool:
        return False

    def is_behind(self) -> bool:
        return self.log.is_behind and not self.dead

    def read(self, context: int, by_lease: bool) -> None:
        self.log.reads.append(context)
        self.log.by_lease.append(by_lease)
        if self.log.answer_reads and not self.dead:
            self.pump()
            self.queue.append(
                _entry.seal(
                    _entry.KIND_READ,
                    len(self.log.records),
                    0,
                    self.log.time_ms,
                    0,
                    0,
                    context,
                    0,
                    b"",
                )
            )
            self.send_wakeup()

    def lease(self) -> tuple[int, int, int] | None:
        return self.log.lease

    def applied(self, index: int) -> None:
        """As with the real publisher, expect one call at the start and one per named snapshot."""
        if self.published is None:
            self.published = index
        else:
            assert self.named == index, f"says {index}, was told of {self.named or 'nothing'}"
        self.named = 0
        self.pump()

    def name(self, path: str, index: int, term: int) -> None:
        """Put a snapshot into the ring, in place of all entries up to its index."""
        assert not self.named, "the next one when this is loaded"
        self.named = self.published = index
        payload = _entry.packb([path, index, term])
        self.queue.append(_entry.seal(_entry.KIND_SNAPSHOT, index, term, 0, 0, 0, 0, 0, payload))

    def pump(self) -> None:
        if self.published is None or self.dead:
            return
        while self.published < len(self.log.records):
            self.queue.append(self.log.records[self.published])
            self.published += 1
        self.send_wakeup()

    def send_wakeup(self) -> None:
        """Wake the serving side if it is asleep. Otherwise it checks the ring by itself."""
        if self.asleep and self.queue:
            self.asleep = False
            self.loop.call_soon(self.tell)

    def tell(self) -> None:
        if not self.dead:
            self.events.records()

    def fetch(self, index: int, nid: str) -> None:
        """No snapshot comes, unless the test calls `name`."""

    def rename_log(self) -> None:
        """Ignored, since this fake has no files."""

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Ignored by this fake."""

    def set_has_waiters(self, has_waiters: bool) -> None:
        self.has_waiters = has_waiters

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        self.log.snapshots.append((path, index, term))

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        if request.name == "status":
            status = {
                "members": [],
                "commit": len(self.log.records),
                "clock_ms": self.log.time_ms,
                "steady_ms": steady_ms(),
                "clock_shift_ms": 0,
                "clock_is_sure": True,
            }
            self.loop.call_soon(self.events.done, request_id, status, "", "")
            return
        self.log.requests.append(request)
        refused = request.fields[0] == "refuse"
        code, text = ("ERR", "one change at a time") if refused else ("", "")
        self.loop.call_soon(self.events.done, request_id, None if refused else True, code, text)

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        self.log.notes.append((nid, note))

    def shutdown(self) -> None:
        self.loop.call_soon(self.die, "ended in order")

    def die(self, how: str = "killed by signal 9") -> None:
        if not self.dead:
            self.dead = True
            self.events.ended(how)

    def take(self, bytes_max: int) -> list[memoryview]:
        """Return records as memoryviews, as the ring does."""
        assert not self.closed, "the ring is closed"
        records: list[bytearray] = []
        size = 0
        while self.queue and (not records or size < bytes_max):
            records.append(bytearray(self.queue.popleft()))
            size += len(records[-1])
        self.held += records
        return [memoryview(record) for record in records]

    def release(self) -> None:
        """Zero the taken records, since the real ring would reuse their space."""
        assert not self.closed, "the ring is closed"
        self.taken += 1
        for record in self.held:
            record[:] = bytes(len(record))
        self.held = []

    def sleep(self) -> bool:
        """As with the ring, records must be released first, since the writer may need the space."""
        assert not self.closed, "the ring is closed"
        if self.held:
            raise InvariantError("sleep before release")
        self.asleep = not self.queue
        return self.asleep

    def kill(self) -> None:
        self.dead = True

    def close(self) -> None:
        self.release()
        self.queue.clear()
        self.closed = True


class AnyPort(Settings):
    """Settings whose port may differ from the one in the address. Port 0 picks a free one."""

    port = 0  # type: ignore[assignment]


class FakeNode:
    """A real engine, and a stand-in for the RaftNode that owns it."""

    def __init__(
        self, folder: Path, log: FakeLog | None = None, port: int = 0, **settings: Any
    ) -> None:
        self.nid = "1"
        self.log = log or FakeLog()
        self.store, self.command_gate = Store(), Gate()
        self.data_lock = threading.RLock()
        self.worker = new_worker()
        self.worker_map = {0: self.worker}
        self.lines: list[str] = []
        self.failures: list[tuple[str, int]] = []
        self.events: list[str] = []
        self.stopping = False
        self.settings = AnyPort("1", "127.0.0.1:1", folder=str(folder), **settings)
        self.settings.port = port
        self.engine = Engine(self, self.settings, self._spawn)

    def _spawn(self, settings: Settings, listener: socket.socket, lock_fd: int) -> Any:
        def spawn(loop: asyncio.AbstractEventLoop, events: ConsensusEvents) -> FakeConsensus:
            if self.store.level < self.log.level:
                self.store.agree(Agreement(self.log.level))
            return FakeConsensus(self.log, loop, events)

        return spawn

    @property
    def random(self) -> Any:
        return self.engine.thread.random

    @property
    def data(self) -> dict[str, Any]:
        return self.store.data

    def request_async(self, *words: Any) -> Any:
        return self.engine.calls.submit(words)

    def shutdown(self) -> None:
        self.stopping = True

    def log_info(self, msg: str) -> None:
        self.lines.append(msg)

    log_warn = log_error = log_info

    def fail(self, text: str, status: int) -> None:
        self.failures.append((text, status))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("on_"):
            return lambda: self.events.append(name)
        raise AttributeError(name)

    def in_loop(self, action: Callable[[], Any]) -> Any:
        """Run something in the serving loop and wait for it. It may change the data."""
        loop = self.engine.thread.loop
        assert loop is not None

        async def run() -> Any:
            results = []
            loop.run(lambda: results.append(action()))
            return results[0]

        return asyncio.run_coroutine_threadsafe(run(), loop).result(10)

    def consensus(self) -> FakeConsensus:
        assert self.log.consensus is not None
        return self.log.consensus

    def client(self) -> Client:
        return Client(self.engine.port)


class Client:
    """A socket with a reader of RESP2 lines."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.file = self.socket.makefile("rb")

    def send(self, *lines: str) -> None:
        self.socket.sendall("".join(line + "\r\n" for line in lines).encode())

    def reply(self) -> Any:
        """The next reply, as a str, int, list or None. Errors are strings that begin with '-'."""
        line = self.file.readline()
        assert line.endswith(b"\r\n"), f"connection ended: {line!r}"
        mark, rest = line[:1], line[1:-2].decode()
        if mark == b"$":
            if rest == "-1":
                return None
            return self.file.read(int(rest) + 2)[:-2].decode()
        if mark in b"*%~>":
            size = int(rest) * (2 if mark == b"%" else 1)
            return [self.reply() for _ in range(size)]
        if mark == b"_":
            return None
        if mark == b":":
            return int(rest)
        return rest if mark == b"+" else line[:-2].decode()

    def ask(self, *lines: str) -> Any:
        """Pipeline inline commands. Returns a list of replies, or the reply to a single command."""
        self.send(*lines)
        replies = [self.reply() for _ in lines]
        return replies[0] if len(lines) == 1 else replies

    def ended(self) -> bool:
        """Wait for the connection to close. Returns False if more data came first."""
        return self.file.read() == b""

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@contextlib.contextmanager
def running(folder: Path, log: FakeLog | None = None, **settings: Any) -> Iterator[FakeNode]:
    """Start a node, and stop it when the block exits."""
    node = FakeNode(folder, log, **settings)
    node.engine.start()
    try:
        yield node
    finally:
        node.engine.stop()


def service(node: FakeNode) -> NodeService:
    """The serving loop of a running node."""
    found = node.engine.thread.service
    assert found is not None
    return found


def raise_level(node: FakeNode) -> None:
    """Bring a leader to the newest level, without the snapshot that would come first."""
    negotiator = service(node).replica.agreement.versions.negotiator
    eventually(lambda: node.in_loop(negotiator.raise_level) or node.store.level == LEVEL)


def time_out_after(patch: pytest.MonkeyPatch, seconds: float) -> None:
    """Set the time that reads and writes wait for their answers."""
    for module in (propose, reads):
        patch.setattr(module, "ANSWER_SECONDS", seconds)


def eventually(condition: Callable[[], object]) -> None:
    """Wait for a condition that another thread will make true."""
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, condition
        time.sleep(0.005)
