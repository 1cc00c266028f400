"""The parts of the serving process that face consensus: its real drain and child object.

`Server` is the product's Replica without clients. It compares records instead of applying them, and
makes up its batches. Loading a snapshot takes a random number of turns.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from random import Random
from types import SimpleNamespace
from typing import Any

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._ipc.system import OS
from pyraft_fast._native import _entry
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.dispatch.output import OutputStage
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.replica import turn
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.replica import Replica
from pyraft_fast._server.replica.subsystem import ReplicaContext
from pyraft_fast._server.snapshots import loader
from pyraft_fast._server.snapshots.loader import SnapshotLoader
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._store.agreement import LEVEL_MIN
from tests.sim.loop import HandLoop
from tests.unit.ipc.played import OTHER, OWN, Cluster, Files, Session, idle

PENDING_MAX = 12


class Batch:
    """A batch without an answer yet."""

    def __init__(self, number: int, payload: bytes) -> None:
        self.number = number
        self.payload = payload
        self.count = 1


class Proposals:
    """What `_server.writes.propose.Proposer` sends, without its commands and clocks."""

    def __init__(self) -> None:
        self.start = 0
        self.sink: Any = None
        self.sent: deque[Batch] = deque()
        self.growing: Batch | None = None
        self.next_number = 1
        self.resent_after = -1

    def propose(self, payload: bytes) -> None:
        """Propose one more batch, if one may be sent."""
        if self.start == 0 or len(self.sent) == PENDING_MAX:
            return
        batch = Batch(self.next_number, payload)
        self.next_number += 1
        self.sent.append(batch)
        grows = self.sink.propose(self.start, batch.number, 1, payload)
        self.growing = batch if grows else None

    def grow(self, payload: bytes) -> None:
        """Add a command to the newest batch, if that can still grow."""
        batch = self.growing
        if batch is None:
            return
        if self.sink.add(1, payload):
            batch.payload += payload
            batch.count += 1
        else:
            self.growing = None

    def resend(self) -> None:
        self.growing = None
        for batch in self.sent:
            self.sink.propose(self.start, batch.number, batch.count, batch.payload)

    def applied(self, number: int, payload: bytes) -> None:
        """Check that an entry that took effect is the oldest batch, exactly as it was sent."""
        batch = self.sent.popleft()
        assert (batch.number, batch.payload) == (number, payload)

    def covered(self, number: int) -> None:
        while self.sent and self.sent[0].number <= number:
            self.sent.popleft()

    def gap_seen(self, applied: int) -> None:
        if self.resent_after != applied:
            self.resent_after = applied
            self.resend()

    def new_session(self, start: int, sink: Any, shortcut: Any) -> None:
        assert not self.sent
        assert start > 0
        self.start, self.sink, self.next_number, self.resent_after = start, sink, 1, -1
        self.growing = None

    def set_serving(self, serving: bool) -> None:
        """Do nothing. A batch sent without a leader is lost, and requested again later."""

    def drop_session(self) -> None:
        self.start = 0
        self.growing = None
        self.sent.clear()


class Applier:
    """Checks records against the committed history: each entry once, in order, byte for byte."""

    def __init__(self, rng: Random, cluster: Cluster, files: Files, own: Proposals) -> None:
        self.rng = rng
        self.cluster = cluster
        self.files = files
        self.own = own
        self.incarnation = self.index = self.term = self.log_bytes = 0
        self.session = Session(0, 0)
        self.asked: set[int] = set()  # contexts of reads
        self.answered: set[int] = set()
        self.snapshot_wanted: tuple[str, int, int] | None = None
        self.members = SimpleNamespace(members=())
        self.discount = self.give_way = idle

    def identify(self, incarnation: int) -> None:
        self.incarnation = incarnation

    def take_wanted_snapshot(self) -> tuple[str, int]:
        (path, index, _), self.snapshot_wanted = self.snapshot_wanted, None
        return path, index

    def record(self, record: Any) -> None:
        head = _entry.header(record)
        if head.kind == _entry.KIND_COMMANDS:
            assert head.index == self.index + 1
            assert record == self.cluster.history[self.index].record
            self.index, self.term = head.index, head.term
            if head.incarnation == OWN:
                self.take_effect(head, bytes(record)[_entry.HEADER_SIZE : head.length])
            else:
                assert head.incarnation == OTHER
        elif head.kind == _entry.KIND_SNAPSHOT:
            path, index, term = _entry.unpackb(memoryview(record)[_entry.HEADER_SIZE :])
            assert index > self.index
            self.snapshot_wanted = path, index, term
        else:
            assert head.kind in (_entry.KIND_READ, _entry.KIND_READ_FAILED)
            assert head.batch in self.asked
            assert head.batch not in self.answered
            self.answered.add(head.batch)

    def take_effect(self, head: Any, payload: bytes) -> None:
        """Apply the session rule to a batch."""
        before, self.session = self.session, self.session.after(head.start, head.batch)
        is_mine = head.start == self.own.start
        if self.session is not before:
            if is_mine:
                self.own.applied(head.batch, payload)
        elif is_mine and head.batch > (before.batch if before.start == head.start else 0):
            self.own.gap_seen(before.batch if before.start == head.start else 0)

    def load(self, path: str) -> Iterator[None]:
        index = self.files.there[path][0]
        for _ in range(self.rng.choice((0, 0, 1, 5, 40))):
            assert path in self.files.there, f"{path} was deleted while it was loaded"
            yield
        assert index > self.index
        self.index, self.term = index, self.cluster.history[index - 1].term
        self.session = self.cluster.sessions[index]
        if self.session.start == self.own.start:
            self.own.covered(self.session.batch)


class NoStall:
    """An apply stall that never happens, because every command is known."""

    is_fetching = False
    error = after_entry = None
    end = staticmethod(idle)

    def __bool__(self) -> bool:
        return False


class Nobody:
    """An empty set of waiting clients."""

    waiters = clients = ()
    all_touched = staticmethod(idle)


class Saved:
    """Stands in for snapshot saving, which the test does itself."""

    writer = SimpleNamespace(measure=idle)
    check_at_bytes = 1
    ask = write_if_due = staticmethod(idle)

    def __init__(self, applier: Applier) -> None:
        self.applier = applier
        self.index = 0

    def loaded(self) -> None:
        self.known(self.applier.index)

    def known(self, index: int) -> None:
        self.index = max(self.index, index)


def made_of(kind: type, **parts: Any) -> Any:
    """A subsystem with the product's methods, and stand-ins for its parts."""
    subsystem = object.__new__(kind)
    vars(subsystem).update(parts)
    return subsystem


class Server(Replica):
    """A serving process without clients."""

    def __init__(
        self,
        rng: Random,
        cluster: Cluster,
        files: Files,
        spawn: Callable[[Any, Any], Any],
    ) -> None:
        quiet: Any = SimpleNamespace(
            halted=False,
            loading=False,
            done=lambda *_: True,
            turn=idle,
            receive=idle,
            drop=idle,
            hold=idle,
            notify=idle,
            note=idle,
            go_on=idle,
            log_error=idle,
            applied=idle,
            update_status=idle,
            is_settled=True,
            begin=idle,
            all_touched=idle,
            is_busy=False,
            batch_arrived=idle,
            resend=idle,
            removed=0,
            resume=idle,
            open=idle,
            entries_skipped=idle,
            caught_up_changed=idle,
            ask_again=idle,
            begin_load=idle,
            hears=lambda: False,
            foreign={},
            mine=SimpleNamespace(offers={}),
            is_undecided=False,
            forget=idle,
            store=SimpleNamespace(
                level=LEVEL_MIN,
                removed=0,
                changes=SimpleNamespace(on_replaced=idle, has_feed=False, tracking=Nobody()),
                channels=Nobody(),
                databases=SimpleNamespace(
                    attached=lambda _: SimpleNamespace(refresh=idle),
                    enter=lambda _: SimpleNamespace(data=SimpleNamespace(pairs=list)),
                ),
            ),
        )
        loop = self.played = HandLoop()
        self.rng = rng
        self.files = files
        self.own = Proposals()
        self.proposer: Any = self.own
        self.applier: Any = Applier(rng, cluster, files, self.own)
        self.saving: Any = Saved(self.applier)
        self.roles = Roles(self.applier, idle)
        self._host = self._owner = quiet
        quiet.waits, quiet.lock, quiet.callbacks = Nobody(), nullcontext(), quiet
        quiet.running_digest = SimpleNamespace(every=0, needs_monitor=False)
        quiet.fail = self._fail
        self.state = ReplicaState(quiet)
        self.state.started.set(True)
        self.link = Link(loop, spawn, self.state, idle)  # no request times out
        self.link.restarts = SimpleNamespace(ended=self._again)
        context = ReplicaContext(quiet, quiet, loop, OS, self.state, self.link, quiet, [])

        self.agreement = SimpleNamespace(stall=NoStall(), dispatch_table=quiet)
        outcomes = SimpleNamespace(unwritten=[])
        self.checks = SimpleNamespace(monitor=quiet, outcomes=outcomes, is_on=False)
        self.paths = made_of(
            PathSubsystem,
            _link=self.link,
            _dispatch_table=quiet,
            proposer=self.proposer,
            read_queue=quiet,
            reader=quiet,
            output=OutputStage(loop),
        )
        self.log = made_of(
            LogSubsystem,
            _host=quiet,
            _link=SimpleNamespace(rename_log=idle),
            _checks=self.checks,
            applier=self.applier,
            saving=self.saving,
            loader=SnapshotLoader(
                loop, self.applier.load, self.state, OS, self.load_began, self.load_ended
            ),
        )
        availability = SimpleNamespace(begin_load=self.state.begin_load, update_loading=idle)
        self.cluster = SimpleNamespace(roles=self.roles, availability=availability, events=quiet)
        self.machines = SimpleNamespace(driver=quiet)
        self._subsystems = self.paths, self.log

        self.turn = turn.Turn(
            context, self.agreement, self.checks, self.paths, self.log, self.cluster, quiet, quiet
        )
        self.flush_replies = self.turn.flush_replies
        self.writing: deque[tuple[int, int]] = deque()  # its own snapshots in progress
        self.contexts = 0
        self._start_consensus()

    def _fail(self, text: str, status: int) -> None:
        raise AssertionError(f"the node stops: {text}")

    def _role(self, now: RoleStatus) -> None:
        self.roles.reported = self.roles.current = now

    def _again(self, _: str) -> None:
        self.played.call_later(0, self._start_consensus)

    @property
    def consensus(self) -> Any:
        """The consensus process, while it runs."""
        return self.link.process

    @property
    def is_loading(self) -> bool:
        """Whether a snapshot is being loaded."""
        return self.state.is_loading

    def step(self) -> bool:
        """Run one callback or descriptor, at a random speed."""
        turn.SLICE_SECONDS = loader.SLICE_SECONDS = self.rng.choice((-1.0, -1.0, 10.0))
        turn.TAKE_BYTES = self.rng.choice((1, 200, 5000))  # type: ignore[misc]
        if self.rng.random() < 0.5:
            return self.played.step() or self.played.poll(self.rng)
        return self.played.poll(self.rng) or self.played.step()

    def ask(self) -> None:
        """Ask for a read index."""
        if self.consensus is not None and self.own.start:
            self.contexts += 1
            self.applier.asked.add(self.contexts)
            self.turn.read(self.contexts, False)

    def begin_snapshot(self) -> None:
        """Start a snapshot of the current data."""
        if not self.is_loading and self.applier.index > self.saving.index and not self.writing:
            self.writing.append((self.applier.index, self.applier.term))

    def finish_snapshot(self) -> None:
        """Report that the snapshot in progress is durable."""
        if self.writing:
            index, term = self.writing.popleft()
            self.saving.known(index)
            path = self.files.add(index)
            if self.consensus is not None:
                self.consensus.snapshot_taken(path, index, term)
