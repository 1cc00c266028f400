"""Runs one node through a random order of everything that can happen to it, and checks it.

`InterleavedNode` has a real `NodeService` with its sockets, driven by hand (`by_hand`,
`late_consensus`), and clients that record each command, its timing and its reply. `judge` compares
those records with a model of the log (`log_model`).
"""

import socket
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.process.system import ServingSystem
from pyraft_fast._server.serving_loop import ServingLoop
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future
from tests.sim.loop import TURN_SECONDS, HandLoop
from tests.unit.server.by_hand import Children, small_slices
from tests.unit.server.fake import FakeNode
from tests.unit.server.interleaving_client import UNANSWERED, Client, Op
from tests.unit.server.late_consensus import MEMBERS, LateConsensus, LateLog

CODES = {"UNCERTAIN", "CLUSTERDOWN", "TRYAGAIN", "LOADING"}
ACK_SLACK_SECONDS = 0.2  # on top of the longest wait, for the gap between two turns
DEATHS_MAX = 4  # within ten seconds; one more stops the node
READS = ("get", "lrange", "strlen", "exists")


class Once(Future):
    """A future that fails the test if it is set twice."""

    def set(self, value: Any) -> bool:
        assert not self.done(), f"{self.cmd}: {value!r} behind {self.value!r}"
        return super().set(value)


class InterleavedNode:
    """A node, its cluster and its clients."""

    def __init__(self, seed: int, folder: Path, patch: pytest.MonkeyPatch) -> None:
        rng = self.rng = Random(seed)
        self.loop = HandLoop()
        self.log = LateLog(rng, folder)
        self.children = Children(patch, lambda: not self.node.failures)
        system = ServingSystem(
            monotonic=small_slices(patch, rng), steady_ns=lambda: int(self.loop.now * 1e9)
        )
        log_max = rng.choice([1_000_000, 5, 5])
        digests = rng.choice(["off", "sampled"])
        # Its clients come through a Unix socket, and so have no address that shows their host.
        self.node = FakeNode(folder, self.log, log_max=log_max, digests=digests, protected=False)
        self.callbacks = Callbacks(self.node)
        self.progress_at = 0.0  # when one of the node's own batches was last applied
        self.service = NodeService(
            self.node,
            self.node.engine.settings,
            self.callbacks,
            ServingLoop(self.loop),
            self._spawn,
            system,
        )
        self.node.engine.thread.service = self.service
        if rng.random() < 0.6:  # usually, expect these writes to change nothing
            for name in ("setnx", "lpop", "del"):
                self.service.replica.agreement.dispatch_table.find(name).noop_score = 48  # type: ignore[union-attr]
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind("")  # the kernel picks an abstract address
        self.listener.listen(64)
        self.address = self.listener.getsockname()
        self.clients: list[Client] = []
        self.forsaken: list[Client] = []
        self.calls: list[tuple[Op, Once]] = []
        self.asked: list[Once] = []
        self.serial = 0
        actions = self.actions()
        self.kinds, self.weights = list(actions), list(actions.values())
        self.service.start(self.listener)
        self._watch_progress(None)

    @property
    def consensus(self) -> LateConsensus:
        """The newest consensus process, which may be dead."""
        assert isinstance(self.log.consensus, LateConsensus)
        return self.log.consensus

    @property
    def place(self) -> int:
        """The number of commands that have taken effect in the cluster so far."""
        return self.log.model.place

    # Events

    def op(self) -> Op:
        """A random command."""
        rng = self.rng
        self.serial += 1
        token, n = f"t{self.serial}", rng.randrange(3)
        words = rng.choice(
            [
                ["set", f"k{n}", token], ["append", f"a{n}", token], ["rpush", f"l{n}", token],
                ["lpop", f"l{n}"], ["setnx", f"n{n}", token], ["del", f"n{n}"], ["incr", f"c{n}"],
                ["set", f"e{n}", token, "px", "40"], ["get", f"k{n}"], ["get", f"c{n}"],
                ["lrange", f"l{n}", "0", "-1"], ["strlen", f"a{n}"], ["exists", f"n{n}"],
            ]
        )  # fmt: skip
        op = Op(words, token if token in words else "", self.place, self.loop.now)
        op.is_late = bool(self.node.failures)
        return op

    def connect(self) -> None:
        if (
            self.service.ports is None
            or len(self.clients) > 4
            or self.service.replica.state.is_stopping
        ):
            return
        client = Client(self.address)
        self.clients.append(client)
        if self.rng.random() < 0.3:
            client.is_local = True
            client.send([Op(["client", "consistency", "local"], "", 0, self.loop.now)])

    def send(self) -> None:
        if not self.clients:
            self.connect()
        if self.clients:
            client = self.rng.choice(self.clients)
            ops = [self.op() for _ in range(self.rng.choice([1, 1, 2, 5]))]
            if client.is_local:  # it may read old data, but none older than the node has applied
                for op in ops:
                    op.low = self.log.model.states[self.service.replica.log.applier.index].place
            client.send(ops, together=self.rng.random() < 0.2)

    def leave(self) -> None:
        """A client disconnects, even if it is waiting for replies."""
        if self.clients:
            client = self.clients.pop(self.rng.randrange(len(self.clients)))
            self.look()
            client.socket.close()
            self.forsaken.append(client)

    def call(self) -> None:
        """Submit a command from the node's own process."""
        op, future = self.op(), Once()
        future.cmd = op.words
        self.calls.append((op, future))
        future.add_done_callback(lambda done: self._called(op, done.value))

        def submit() -> None:
            self.service.call(Call(list(op.words), 0, future))
            self.service.replica.flush_replies()

        self.loop.call_soon(submit)

    def _called(self, op: Op, value: Any) -> None:
        if isinstance(value, RaftException):
            value = f"-{value.code} {value}"
        self.answered(op, "OK" if value is True else value)

    def answered(self, op: Op, reply: Any) -> None:
        assert op.reply is UNANSWERED, op
        op.reply, op.high, op.answered_at = reply, self.place, self.loop.now
        op.progress_at = self.progress_at

    def _watch_progress(self, before: object) -> None:
        applier = self.service.replica.log.applier
        applied = applier.sessions.copy().get(applier.incarnation)
        if applied != before:
            self.progress_at = self.loop.now
        self.loop.call_later(0.05, self._watch_progress, applied)

    def ask(self, name: str) -> None:
        future = Once((name,))
        self.asked.append(future)
        if name == "checkpoint":
            self.service.replica.log.saving.want(future, None)
        else:
            self.service.replica.link.ask(future, ConsensusRequest(name, ["promote", "2", ""]))

    def other_node(self) -> None:
        """Clients of another node write. Their replies are not visible here."""
        ops = [self.op() for _ in range(self.rng.choice([1, 1, 3]))]
        writes = [op.words for op in ops if op.words[0] not in READS]
        if writes:
            self.log.other_node(*writes)

    @property
    def may_die(self) -> bool:
        """Whether the consensus process is alive, and the node would restart it if it died."""
        recent = [
            at for at in self.service.replica.link.restarts._deaths if self.loop.now - at <= 10
        ]
        return not self.consensus.dead and len(recent) < DEATHS_MAX

    def die(self) -> None:
        """The consensus process dies."""
        if self.may_die:
            self.consensus.end()

    def remove(self) -> None:
        """The node is told that it was removed. After consensus restarts, it is a member again."""
        if self.may_die and self.consensus.is_ready:
            removed = self.log.role._replace(role="removed", leader_nid="", serving=False)
            self.consensus.log_event(lambda events: events.role(removed))
            self.die()

    def want_snapshot(self) -> None:
        """Consensus asks for a snapshot, because it has none to send to peers."""
        if self.consensus.is_ready:
            self.consensus.log_event(lambda events: events.snapshot())

    def burst(self) -> None:
        """Many entries arrive at once, perhaps with a snapshot at or just before their end."""
        for _ in range(self.rng.randint(1, 2)):
            self.some(self.other_node, 4)
            while self.consensus.publish():
                continue
            self.other_node()
            self.log.install()
            self.some(self.consensus.publish, 2)

    def look(self) -> None:
        """Let the clients read the replies that have arrived."""
        for client in self.clients:
            for op, reply in client.replies():
                self.answered(op, reply)

    def pass_time(self, seconds: float) -> None:
        """Let time pass, while the clients read their replies."""
        until = self.loop.now + seconds
        while self.loop.now < until:
            self.loop.pass_time(min(TURN_SECONDS, until - self.loop.now))
            self.look()

    def some(self, action: Callable[[], object], most: int = 6) -> None:
        for _ in range(self.rng.randint(1, most)):
            action()

    def actions(self) -> dict[Callable[[], object], float]:
        """The possible events and their weights in this scene. Some are common, some very rare."""
        log, rng = self.log, self.rng
        usual: list[tuple[float, Callable[[], object]]] = [
            (15, self.loop.turn),
            (25, lambda: self.some(self.consensus.work)),
            (25, lambda: self.some(self.consensus.publish)),
            (15, lambda: self.some(self.consensus.deliver, 3)),
            (20, lambda: self.consensus.receive()),
            (10, lambda: self.pass_time(rng.choice([0.0, 0.001, 0.05, 0.3]))),
            (0.5, lambda: self.pass_time(3.0)),
            (12, self.send), (6, self.call), (3, self.connect), (2, self.leave),
            (6, self.other_node), (3, self.burst), (3, log.come_out),
            (3, lambda: log.elect(rng.choice(["leader", "leader", "follower", "learner", ""]))),
            (2, lambda: self.consensus.resend()), (2, self.die), (0.5, self.remove),
            (8, log.install), (1, lambda: log.config(MEMBERS[: rng.randint(1, 2)])),
            (2, lambda: self.ask("checkpoint")), (2, lambda: self.ask("change")),
            (4, lambda: self.children.work(rng)),
            (1, self.want_snapshot),
        ]  # fmt: skip
        return {action: weight * rng.choice([0.3, 1, 1, 2]) for weight, action in usual}

    def _spawn(self, loop: Any, events: Any) -> LateConsensus:
        if self.node.store.level < LEVEL:
            self.node.store.agree(Agreement(LEVEL))
        return LateConsensus(self.log, loop, events)

    def step(self) -> None:
        """Run one random event."""
        self.rng.choices(self.kinds, self.weights)[0]()
        self.look()

    def move(self) -> bool:
        """Let every component do its pending work. Returns False if there was none."""
        consensus = self.consensus
        moved = [
            consensus.work(), consensus.publish(), consensus.deliver(), consensus.receive(),
            self.loop.turn(), bool(self.children.alive),
        ]  # fmt: skip
        self.children.work(self.rng, may_fail=False)
        self.look()
        return any(moved)

    def go_on(self, seconds: float) -> None:
        """Run without faults for this many seconds."""
        until = self.loop.now + seconds
        while self.loop.now < until:
            self.loop.pass_time(0.01)
            turns = 0
            while self.move():
                turns += 1
                assert turns < 10_000, "it never comes to rest"

    def calm(self) -> None:
        """Stop losing messages, elect a leader, and let consensus ask for what was lost."""
        log = self.log
        log.calm = True
        while log.limbo:
            log.come_out()
        log.elect(self.rng.choice(["leader", "follower"]))

    def stop(self) -> None:
        """Stop the node, with or without help from its consensus process."""
        for _ in range(3):  # accept clients and read pending commands, which must be answered
            self.loop.turn()
        self.service.stop(5.0)
        for _ in range(800):
            if self.service.stopped.done():
                break
            if self.rng.random() < 0.5:
                self.move()
            self.loop.pass_time(0.01)
        assert self.service.stopped.done()
        for _ in range(3):  # let the loop close the sockets
            self.loop.turn()
            self.look()

    def close(self) -> None:
        """Release the scene's resources."""
        for client in self.clients:
            client.socket.close()
        self.listener.close()
        self.service.stop(0.0)
        self.service._stop.over()  # type: ignore[union-attr]
        while self.loop.ready:
            self.loop.turn()


# Invariants


def all_ops(scene: InterleavedNode) -> list[Op]:
    clients = [*scene.clients, *scene.forsaken]
    return [op for client in clients for op in client.ops] + [op for op, _ in scene.calls]


def judge(scene: InterleavedNode) -> None:
    """Check every command against its reply."""
    model = scene.log.model
    effects: dict[str, list[Any]] = {}
    for done in model.done:
        for word in done.words[2:3]:
            effects.setdefault(word, []).append(done)
    clients = [*scene.clients, *scene.forsaken]
    together = {op for client in clients for ops in client.transactions for op in ops}
    for op in all_ops(scene):
        found = effects.get(op.token, []) if op.token else []
        assert len(found) <= 1, f"{op} took effect {len(found)} times"
        if op.reply is UNANSWERED or op.code == "UNCERTAIN":
            is_alone = op not in together
            assert op.words[0] not in READS or op.reply is UNANSWERED or not is_alone, op
        elif op.code:
            assert op.code in CODES, op
            assert not found, f"{op} took effect at {found}"
        elif found:
            assert (op.reply, op.low < found[0].place <= op.high) == (found[0].reply, True), op
        else:
            judge_value(scene, op)
        assert op.code or op.reply is UNANSWERED or not op.is_late, op
    judge_unique(scene)
    for client in clients:
        judge_order(scene, client, effects)
        for ops in client.transactions:
            judge_together(ops, effects)


def judge_value(scene: InterleavedNode, op: Op) -> None:
    """Check a read, or a write without a token, against the values that its key had meanwhile."""
    model, (name, key) = scene.log.model, op.words[:2]
    if name in ("client",):
        assert op.reply == "OK", op
        return
    assert not op.token or (name, op.reply) == ("setnx", 0), f"{op} is not in the log"
    values = model.values(key, op.low, op.high)
    if name in ("incr", "lpop", "del") and op.reply not in (None, 0):
        done = [one for one in model.done if list(one.words) == op.words and one.reply == op.reply]
        assert any(op.low < one.place <= op.high for one in done), (op, done)
        return
    expected: dict[str, Callable[[Any], Any]] = {
        "get": lambda value: value,
        "lrange": lambda value: value or [],
        "strlen": lambda value: len(value or ""),
        "exists": lambda value: int(value is not None),
        "setnx": lambda value: int(value is None),
        "lpop": lambda value: None if value is None else "an element",
        "del": lambda value: int(value is not None),
    }
    assert op.reply in [expected[name](value) for value in values], (op, values)


def judge_unique(scene: InterleavedNode) -> None:
    """Check that no two commands got the same counter value or list element."""
    seen: set[tuple[str, Any]] = set()
    for op in all_ops(scene):
        given = op.words[0] in ("incr", "lpop") and op.reply is not None and not op.code
        if given and op.reply is not UNANSWERED:
            assert (op.words[1], op.reply) not in seen, f"{op}: somebody else was told that, too"
            seen.add((op.words[1], op.reply))


def judge_order(scene: InterleavedNode, client: Client, effects: dict[str, list[Any]]) -> None:
    """Check that a connection's commands took effect in order, and that it read its own writes."""
    low = 0
    reads: list[Op] = []
    for op in client.ops:
        if op.words[0] in READS and not op.code and op.reply is not UNANSWERED:
            op.low = max(op.low, low)
            reads.append(op)
        elif op.token in effects and not op.code and op.reply is not UNANSWERED:
            (done,) = effects[op.token]
            assert done.place > low, f"{op} at {done.place}, behind one at {low}"
            for read in reads:
                read.high = min(read.high, done.place - 1)
                judge_value(scene, read)
            reads = []
            low = done.place
    for read in reads:
        judge_value(scene, read)


def judge_together(ops: list[Op], effects: dict[str, list[Any]]) -> None:
    """Check that a transaction's writes took effect consecutively, or not at all."""
    writes = [op for op in ops if op.words[0] not in READS]
    begins = {
        effects[op.token][0].place - count if op.token in effects else None
        for count, op in enumerate(writes)
        if op.token
    }
    assert len(begins) <= 1, (ops, begins)


def judge_time(scene: InterleavedNode) -> None:
    """Check that the remaining clients and all calls were answered in time after any progress."""
    for client in scene.clients:
        before = 0.0
        for op in client.ops:
            if op.reply is not UNANSWERED:
                waited = op.answered_at - max(op.sent_at, before, op.progress_at)
                assert waited <= ANSWER_SECONDS_MAX + ACK_SLACK_SECONDS, op
                before = op.answered_at
    for op, _ in scene.calls:
        waited = op.answered_at - max(op.sent_at, op.progress_at)
        assert waited <= ANSWER_SECONDS_MAX + ACK_SLACK_SECONDS, op
