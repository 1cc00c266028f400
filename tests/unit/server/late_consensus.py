"""A fake consensus process that exchanges messages with serving only when a test tells it to.

As in a real node, there are two ordered pipes, a mailbox in which a batch waits and grows, a ring
of bounded size, and a wakeup that is sent only to a sleeping reader. There is no ordering between
these channels. `LateLog` is the cluster behind it, with its log, its leader and its snapshots.
"""

from collections import deque
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from pyraft_fast._ipc.pipe import Ready, RoleStatus
from pyraft_fast._native import _entry
from pyraft_fast._native._system import steady_ms
from pyraft_fast._server.consensus import ConsensusEvents, ConsensusRequest
from pyraft_fast._storage.snapshot import read_items, verify_snapshot
from pyraft_fast._store.codes import thaw
from tests.unit.server.fake import INCARNATION, FakeConsensus, FakeLog
from tests.unit.server.log_model import CLUSTER, LogModel

OTHER = 88  # another node's incarnation
MEMBERS = [["1", "127.0.0.1:1", INCARNATION, "voter"], ["2", "127.0.0.1:2", OTHER, "voter"]]


class LateLog(FakeLog):
    """The committed log and the current leader. Once `calm` is set, nothing is lost."""

    def __init__(self, rng: Random, folder: Path) -> None:
        super().__init__()
        self.rng = rng
        self.folder = folder
        self.model = LogModel()
        self.calm = False
        self.first = 1  # index of the oldest entry that is still in the log
        self.snapshot_term = 0
        self.limbo: list[tuple[bytes, int, int, int]] = []  # batches that may arrive later
        self.owes_resend = False
        self.others = 0  # batches from the other node
        self.ring_bytes = rng.choice([300, 2000, 1 << 20])
        self.loss = rng.choice([0.0, 0.1, 0.3])
        self.config(MEMBERS[:1] if rng.random() < 0.5 else MEMBERS)
        self.other_node(
            *(["set", f"x{number}", "0"] for number in range(rng.choice([3, 15, 40, 100])))
        )

    def append(
        self, payload: bytes, count: int, start: int = 0, batch: int = 0, kind: int = 0
    ) -> None:
        self.time_ms += self.rng.randrange(3)
        super().append(payload, count, start, batch, kind)
        self.model.take(self.records[-1])

    def happens(self, probability: float) -> bool:
        return self.rng.random() < probability

    # Events in the cluster

    def config(self, members: list[list[Any]]) -> None:
        """Append a membership entry."""
        payload = _entry.packb([CLUSTER, members, [], []])
        self.append(payload, 0, kind=_entry.KIND_CONFIG)

    def other_node(self, *commands: list[str]) -> None:
        """Append an entry from another node's clients, and sometimes a duplicate of it."""
        batch = _entry.Batch()
        for words in commands:
            batch.add(words, 0)
        count, payload = batch.count, batch.take()
        self.others += 1
        self.time_ms += self.rng.choice([0, 0, 50])
        for _ in range(2 if self.happens(0.2) else 1):
            record = _entry.seal(
                _entry.KIND_COMMANDS,
                len(self.records) + 1,
                self.term,
                self.time_ms,
                OTHER,
                1,
                self.others,
                count,
                payload,
            )
            self.records.append(record)
            self.model.take(record)

    def come_out(self) -> None:
        """A delayed batch reaches the leader after all."""
        if self.limbo:
            payload, count, start, batch = self.limbo.pop(self.rng.randrange(len(self.limbo)))
            self.append(payload, count, start, batch)

    def elect(self, role: str = "") -> None:
        """Start a new term in which this node has `role`. With "", there is no leader yet."""
        self.term += 1
        addr = "" if not role else "127.0.0.1:1" if role == "leader" else "127.0.0.1:2"
        leader = "" if not role else "1" if role == "leader" else "2"
        self.role = RoleStatus(role or "candidate", self.term, leader, addr, bool(role))
        if role:
            self.append(b"", 0, kind=_entry.KIND_NOOP)
        if self.consensus is not None:
            self.consensus.tell_role()

    def install(self) -> None:
        """This node receives a snapshot, because its peers have discarded the log before it."""
        done = self.snapshot_index if self.consensus is None else self.consensus.published or 0
        last = len(self.records)
        if last <= max(done, self.snapshot_index):
            return
        index = self.rng.randint(max(done, self.snapshot_index) + 1, last)
        path = str(self.folder / f"raft_1_{1000 + index}_{index}.dat")
        self.model.write_snapshot(path, index)
        self.newest(path, index)
        self.first = index + 1

    def newest(self, path: str, index: int) -> None:
        """Record the newest snapshot on this node's disk."""
        self.snapshot_path, self.snapshot_index = path, index
        self.snapshot_term = self.model.states[index].term

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Ignored by this fake."""

    def rename_log(self) -> None:
        """Ignored, since this fake has no files."""

    def set_has_waiters(self, has_waiters: bool) -> None:
        """Ignored, since this fake never holds back notifications."""

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        """Assert that a snapshot written by serving matches the model at that entry."""
        meta = verify_snapshot(path)
        state = self.model.states[index]
        assert (meta.index, meta.term, term) == (index, state.term, state.term)
        assert (meta.time_ms, meta.membership) == (state.time_ms, state.membership)
        assert meta.sessions == state.sessions, index
        items = list(read_items(path))
        assert {item.key: thaw(item.code, item.value) for item in items} == state.data, index
        due = {item.key: item.deadline_ms for item in items if item.deadline_ms is not None}
        assert due == state.deadlines, index
        if index > self.snapshot_index:
            self.newest(path, index)
            self.first = max(self.first, self.rng.randint(1, index + 1))


class LateConsensus(FakeConsensus):
    """Does nothing except when `work`, `publish` or `deliver` is called."""

    log: LateLog

    def __init__(self, log: LateLog, loop: Any, events: ConsensusEvents) -> None:
        self.inbox: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self.outbox: deque[Callable[[], None]] = deque()
        self.mailbox: tuple[int, int, list[int], list[bytes]] | None = None
        self.unread = 0  # batches in the inbox
        self.answers: deque[bytes] = deque()  # read answers waiting for the ring
        self.is_woken = self.is_ready = False
        super().__init__(log, loop, events)
        self.inbox.append((self._begin, ()))
        loop.ready.pop()  # keep the base class from becoming ready by itself

    def _begin(self) -> None:
        log = self.log
        self.is_ready = True
        self.named = log.snapshot_index
        ready = Ready(CLUSTER, "1", INCARNATION, self.start, log.snapshot_path, log.snapshot_index)
        self.outbox.append(lambda: self.events.ready(ready))
        self.tell_role()

    # Called by the serving side

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        if self.dead:
            return False
        self.numbered(start, batch, payload)
        if self.mailbox is None and not self.unread and self.log.happens(0.6):
            self.mailbox = (start, batch, [count], [payload])
            return True
        self.unread += 1
        self.inbox.append((self._proposed, (start, batch, count, payload)))
        return False

    def add(self, count: int, payload: bytes) -> bool:
        if self.mailbox is None or self.dead:
            return False
        _, batch, counts, parts = self.mailbox
        counts.append(count)
        parts.append(payload)
        self.batches[batch] = b"".join(parts)
        return True

    def is_behind(self) -> bool:
        return bool(self.inbox) and not self.dead

    def read(self, context: int, by_lease: bool) -> None:
        self.inbox.append((self._read, (context,)))

    def applied(self, index: int) -> None:
        self.inbox.append((self._applied, (index,)))

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Ignored by this fake."""

    def rename_log(self) -> None:
        """Ignored, since this fake has no files."""

    def set_has_waiters(self, has_waiters: bool) -> None:
        """Ignored, since this fake never holds back notifications."""

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        self.inbox.append((self.log.snapshot_taken, (path, index, term)))

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        self.inbox.append((self._requested, (request_id, request.name)))

    def shutdown(self) -> None:
        self.inbox.append((self.end, ("ended in order",)))

    # Called by tests

    def work(self) -> bool:
        """Process the batch in the mailbox, or else one message."""
        if self.dead:
            return False
        if self.mailbox is not None and self.is_ready:
            self._take_mailbox()
            return True
        if not self.inbox:
            return False
        function, arguments = self.inbox.popleft()
        function(*arguments)
        return True

    def _take_mailbox(self) -> None:
        if self.mailbox is not None:
            (start, batch, counts, parts), self.mailbox = self.mailbox, None
            self._commit(start, batch, sum(counts), b"".join(parts))

    def _proposed(self, start: int, batch: int, count: int, payload: bytes) -> None:
        self._take_mailbox()
        self.unread -= 1
        self._commit(start, batch, count, payload)

    def _commit(self, start: int, batch: int, count: int, payload: bytes) -> None:
        log = self.log
        log.proposals.append((start, batch))
        if not log.role.serving or (not log.calm and log.happens(log.loss)):
            log.owes_resend = True
            if log.happens(0.5):
                log.limbo.append((payload, count, start, batch))
            return
        for _ in range(2 if log.happens(0.1) else 1):
            log.append(payload, count, start, batch)

    def _read(self, context: int) -> None:
        log = self.log
        if not log.role.serving or (not log.calm and log.happens(0.2)):
            if log.happens(0.5):
                self.answers.append(
                    _entry.seal(_entry.KIND_READ_FAILED, 0, 0, 0, 0, 0, context, 0, b"")
                )
            else:
                log.owes_resend = True
            return
        index, time_ms = len(log.records), log.time_ms
        self.answers.append(_entry.seal(_entry.KIND_READ, index, 0, time_ms, 0, 0, context, 0, b""))

    def _applied(self, index: int) -> None:
        if self.published is None:
            assert index >= self.named, "loads what it was told to before it says how far it is"
            self.named = 0
            self.published = index
        else:
            super().applied(index)

    def pump(self) -> None:
        """Does nothing here, because only `publish` publishes."""

    def _requested(self, request_id: int, name: str) -> None:
        clock = {"clock_shift_ms": 0, "clock_is_sure": True}
        clock.update(clock_ms=self.log.time_ms, steady_ms=steady_ms())
        value: Any = {"members": [], **clock} if name == "status" else True
        is_refused = name != "status" and self.log.happens(0.3)
        answer = (None, "ERR", "no") if is_refused else (value, "", "")
        self.outbox.append(lambda: self.events.done(request_id, *answer))

    def publish(self) -> bool:
        """Put one more record into the ring, if there is room."""
        log = self.log
        used = sum(map(len, self.queue)) + sum(map(len, self.held))
        if self.dead or self.published is None or used > log.ring_bytes:
            return False
        may_overtake = bool(self.answers) and log.happens(0.3)  # a read may precede its entries
        if self.published < len(log.records) and not may_overtake:
            if self.published + 1 < log.first:
                if self.named:
                    return False
                self.name(log.snapshot_path, log.snapshot_index, log.snapshot_term)
            else:
                self.queue.append(log.records[self.published])
                self.published += 1
        elif self.answers:
            self.queue.append(self.answers.popleft())
        else:
            return False
        self.send_wakeup()
        return True

    def send_wakeup(self) -> None:
        if self.asleep:
            self.asleep = False
            self.is_woken = True

    def receive(self) -> bool:
        """The serving side wakes up."""
        if self.dead or not self.is_woken:
            return False
        self.is_woken = False
        self.events.records()
        return True

    def deliver(self) -> bool:
        """The serving side reads one message. EOF on the pipe counts as the last message."""
        if not self.outbox:
            return False
        self.outbox.popleft()()
        return True

    def tell_role(self) -> None:
        """Announce the leader, and then usually ask for batches that may have been lost."""
        role = self.log.role
        if not self.is_ready or self.dead:
            return
        self.outbox.append(lambda: self.events.role(role))
        if role.serving and (self.log.calm or self.log.happens(0.7)):
            self.resend()

    def resend(self) -> None:
        """Ask the serving side to resend everything in flight."""
        if self.is_ready and not self.dead:
            self.log.owes_resend = False
            self.outbox.append(lambda: self.events.resend())

    def log_event(self, message: Callable[[ConsensusEvents], None]) -> None:
        """Queue any other message for the serving side, in order."""
        if not self.dead:
            self.outbox.append(lambda: message(self.events))

    def end(self, how: str = "killed by signal 9") -> None:
        """Kill the process. What it sent is still delivered, but its inbox is lost."""
        if not self.dead:
            self.dead = True
            self.outbox.append(lambda: self.events.ended(how))

    def kill(self) -> None:
        self.dead = True
        self.outbox.clear()
