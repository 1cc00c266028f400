"""A few clients that each send one command at a time to any node, and their recorded history."""

from random import Random
from typing import TYPE_CHECKING, Any

from pyraft_fast._native._resp import ReplyParser
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.watches import EXEC, WATCH
from pyraft_fast.errors import (
    SURELY_NOT,
    Forgotten,
    OutOfMemory,
    RaftException,
    TooLate,
    Uncertain,
    fatal_errors,
)
from pyraft_fast.future import Future
from pyraft_fast.read_level import parse_level
from tests.e2e.linearizability import FOREVER, HELD, Operation, Outcome, judge
from tests.sim.lines import is_surprised
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

KINDS = ("set", "append", "incr", "lock")
LOCKING = ("setnx", "setnx", "del")  # most of these change nothing
BURSTS = (1, 1, 1, 4, 16)  # unawaited writes, so that an isolated leader builds up a long log
ONCE_SHARE = 0.3  # the share of writes that are retried until they are answered
LINEARIZABLE = "linearizable"
JUDGED = (LINEARIZABLE, "lease")  # levels whose reads must be linearizable with all writes
LONG_SECONDS = 1.5  # the longest gap between two long values
WATCH_SECONDS = 0.3  # the longest time from a WATCH to its EXEC
SCRIPT = """
    local now, drawn = redis.call('time'), math.random(100)
    redis.call('sadd', KEYS[1], ARGV[1], drawn)
    redis.call('restore', 'copy', 40, redis.call('dump', KEYS[1]), 'replace')
    local out = redis.call('spop', KEYS[1])
    local page, size = redis.pcall('sscan', KEYS[1], 0), redis.pcall('memory', 'usage', 'copy')
    return redis.call('set', 'script', cjson.encode({now, out, page, size}))
"""
ASIDE = (
    ("set", "brief", "x", "px", "40"), ("append", "brief", "y"), ("strlen", "brief"),
    ("sadd", "bag", "a", "b", "c", "d"), ("spop", "bag"),
    ("own", "x"), (-1, "own", "y"), (-1, "new", "z"), ("rank", "ranks", "2"),
    ("advance", "x"), (-1, "advance", "x"),
    ("eval", SCRIPT, "1", "bag", "e"), ("watch", "bag", "brief"),
    (-1, "sadd", "bag", "a", "b", "c", "d"), (-1, "spop", "bag"), (-1, "move", "bag", "0"),
    (-1, "set", "brief", "x", "px", "40"), ("swapdb", "1", "2"),
    ("acl", "setuser", "robot", "+@all", "~*"), ("acl", "setuser", "robot", "-spop"),
    ("acl", "deluser", "robot"), ("raft.as", "robot", "eval", SCRIPT, "1", "bag", "e"),
)  # fmt: skip  # time and randomness: only that all nodes come to the same is judged


class Pending:
    """A command in flight."""

    __slots__ = (
        "argument",
        "client",
        "index",
        "invoked",
        "is_in_doubt",
        "is_ok",
        "is_over",
        "key",
        "kind",
        "level",
        "machine",
        "may_be_doubt",
        "once",
    )

    def __init__(
        self, client: Client | None, machine: Machine, kind: str, key: str, argument: str | None
    ) -> None:
        self.client = client
        self.machine = machine
        self.kind = kind
        self.key = key
        self.argument = argument
        self.invoked = machine.world.now
        self.is_over = self.is_ok = False
        self.may_be_doubt = False  # an unknown outcome would count toward `doubts`
        self.level = LINEARIZABLE
        self.index = 0  # the node's applied index when the command ran
        self.once: tuple[str, ...] = ()  # the prefix of a write that is retried until answered
        self.is_in_doubt = False  # the write has been retried


class Client:
    """One client's pace and preferred node."""

    def __init__(self, number: int, think: float, sticky: float) -> None:
        self.name = f"c{number}"
        self.think = think
        self.sticky = sticky
        self.machine: Machine | None = None
        self.written = 0


class Clients:
    """All clients and the history."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.random = Random(simulation.world.random.getrandbits(64))
        self.history: list[Operation] = []
        self.pending: dict[Pending, None] = {}
        self.keys: list[tuple[str, str]] = []  # (key, kind of its writes)
        self.clients: list[Client] = []
        self.asking = True
        self.answered = self.entered = 0
        self.results: dict[str, int] = {}
        self.watches = 0  # how many `_watch` has started
        self.doubts = 0  # commands that a node received, and whose outcome is unknown

    def begin(self, count: int, keys: int, think: float) -> None:
        rng = self.random
        self.keys = [(f"{KINDS[n % 4]}{n}", KINDS[n % 4]) for n in range(keys)]
        for number in range(count):
            client = Client(number + 1, think * rng.uniform(0.5, 2.0), rng.choice([0.0, 0.5, 0.95]))
            self.clients.append(client)
            self._later(client)

    def begin_long(self, bytes_max: int) -> None:
        """Start setting a long value now and then, without waiting for the reply."""
        if bytes_max:
            delay = self.random.uniform(0.1, LONG_SECONDS)
            self.world.harness.after(delay, self._next_long, bytes_max)

    def _next_long(self, bytes_max: int) -> None:
        if not self.asking:
            return
        rng = self.random
        ups = [each for each in self.simulation.machines.values() if each.is_up and each.service]
        machine = rng.choice(ups) if ups else None
        if machine is not None and machine.serving is not None:
            value = "v" * int(bytes_max * rng.uniform(0.1, 1.0))
            machine.call_soon(self._aside, machine, ("set", f"long{rng.randint(0, 1)}", value))
        self.begin_long(bytes_max)

    def go_on(self) -> None:
        """Resume sending commands."""
        self.asking = True
        for client in self.clients:
            self._later(client)

    def _later(self, client: Client) -> None:
        delay = self.random.expovariate(1 / client.think)
        self.world.harness.after(delay, self._next, client)

    def _next(self, client: Client) -> None:
        if not self.asking:
            return
        rng = self.random
        machine = client.machine
        if machine is None or not machine.is_up or rng.random() >= client.sticky:
            ups = [each for each in self.simulation.machines.values() if each.is_up]
            machine = client.machine = rng.choice(ups) if ups else None
        if machine is None or machine.service is None:
            self._later(client)
            return
        if rng.random() < 0.15 and machine.serving is not None:
            for number in range(rng.choice(BURSTS)):  # one by one, so that each is an entry
                machine.serving.after(
                    number * 0.003, machine.run_marked, self._aside, machine, rng.choice(ASIDE)
                )
        key, kind = rng.choice(self.keys)
        if rng.random() < 0.45:
            levels = self.simulation.shape.levels
            pending = self.call(machine, client, "get", key, None)
            pending.level = rng.choice(levels)
            return
        client.written += 1
        value = f"{client.name}.{client.written}"
        if kind == "lock":
            kind = rng.choice(LOCKING)
        arguments = {"set": value, "setnx": HELD, "append": f"<{value}>"}
        argument = arguments.get(kind)
        pending = self.call(machine, client, kind, key, argument)
        now_ms = machine.service.host.store.now_ms  # 0 until a starting node has applied something
        if rng.random() < ONCE_SHARE and now_ms:
            until_ms = now_ms + rng.randint(100, 10_000)
            pending.once = ("raft.once", client.name, str(client.written), str(until_ms))

    def call(
        self, machine: Machine, client: Client | None, kind: str, key: str, argument: str | None
    ) -> Pending:
        """Send one command to a node."""
        pending = Pending(client, machine, kind, key, argument)
        self.pending[pending] = None
        assert machine.serving is not None
        machine.call_soon(self._enter, pending)
        return pending

    def _aside(self, machine: Machine, words: tuple[Any, ...]) -> None:
        """Send a command and ignore the reply. A leading integer is a database offset."""
        service = machine.service
        offset, words = (words[0], words[1:]) if type(words[0]) is int else (0, words)
        if words[0] == "watch":
            self._watch(machine, list(words[1:]))
        else:
            service.call(Call(list(words), offset, Future(words)))
        service.replica.flush_replies()

    def _watch(self, machine: Machine, keys: list[str]) -> None:
        """Watch keys, then write shortly after if none has changed. Each node decides on its
        own."""
        service = machine.service
        self.watches += 1
        name = [
            service.replica.log.applier.incarnation,
            service.replica.paths.proposer.start,
            -self.watches,
        ]
        writes = [["append", "verdicts", f"{self.watches} "], ["spop", "bag"]]

        def enter(*words: Any) -> None:
            if service.front.gate.unavailable() is None:
                call = Call(list(words), SYSTEM_TARGET, Future(words))
                with fatal_errors():  # as in a connection's turn
                    service.replica.paths.proposer.write(call, list(words), SYSTEM_TARGET)

        enter(WATCH, name, keys, True)
        machine.serving.after(self.random.uniform(0.0, WATCH_SECONDS), enter, EXEC, name, writes)

    def _enter(self, pending: Pending) -> None:
        words = [pending.kind, pending.key]
        if pending.argument is not None:
            words.append(pending.argument)
        future = Future(words)
        # Two attempts can be under way at once, so each knows whether it only asks for the answer.
        is_probe = pending.is_in_doubt and self.random.random() < 0.3
        future.add_done_callback(
            self.world.aloud(lambda done: self._answered(pending, done.value, is_probe))
        )
        words = [*pending.once, *words]
        service = pending.machine.service
        pending.may_be_doubt = True
        if is_probe:
            words[3] = "0"
        if pending.kind in LOCKING and self.random.random() < 0.5:
            row = service.front.dispatch_table.find_at(0, pending.kind)
            row.noop_score = 48  # guess that such writes change nothing, rightly or not
        self.entered += 1
        if pending.kind == "get" and self.entered % 2 and self._read_directly(pending, future):
            return
        call = SimCall(words, 0, future)
        call.pending = pending
        call.read_mode = service.replica.paths.read_queue.mode_for(parse_level(pending.level))
        if (
            self.entered % 2
            and service.replica.paths.proposer.is_delegated
            and service.send_direct(call)
        ):
            self.simulation.count("direct write")
            return
        service.call(call)
        service.replica.flush_replies()

    def _read_directly(self, pending: Pending, future: Future) -> bool:
        """Try to read as a thread of the program does."""
        service = pending.machine.service
        service.direct._look_up("get")  # as an earlier read would have had it done
        answer = service.direct.run(["get", pending.key], parse_level(pending.level))
        if answer is None:
            return False
        self.simulation.count("direct read")
        pending.index = service.replica.log.applier.index
        newest = self.simulation.checks.steps.newest_applied
        require(pending.level not in JUDGED or pending.index >= newest, "a direct read is current")
        future.set(answer.value)
        return True

    def _needs_snapshot(self, machine: Machine) -> bool:
        leader = self.simulation.leader()
        return bool(leader and machine.raft and machine.raft.log.last + 1 < leader.raft.log.first)

    def _answered(self, pending: Pending, value: Any, is_probe: bool) -> None:
        if pending.is_over:
            return
        if pending.once:
            value = self._carried(value)
            if pending.is_in_doubt and isinstance(value, (*SURELY_NOT, OutOfMemory)):
                value = Uncertain("as before")
            if is_probe and isinstance(value, (TooLate, Forgotten)):
                value = Uncertain("no answer is stored yet")
                pending.may_be_doubt = False
        if self.simulation.faults.get("unexpected exception") and is_surprised(value):
            value = Uncertain(str(value))
        if isinstance(value, Uncertain):
            # Logs are so short here that a node may need snapshots even after a planned restart.
            if "snapshot install" in str(value) or self._needs_snapshot(pending.machine):
                pending.may_be_doubt = False
            self._over(pending, Outcome.UNKNOWN, None)
        elif isinstance(value, RaftException):
            require(value.code in FAILURES, "an error a client may see", pending.kind, value)
            self.simulation.log_event(pending.machine.nid, "refuses: %s", value)
            self._over(pending, Outcome.FAILED, None)
        else:
            if pending.kind == "get":
                self.simulation.checks.read(pending, value)
            if pending.once and self.random.random() < 0.2:
                pending.machine.call_soon(self._reuse_number, pending)
            self._over(pending, Outcome.OK, value)

    def _reuse_number(self, pending: Pending) -> None:
        """Send another command under a number that has its answer, as a copied session would."""

        def check(done: Future) -> None:
            is_refused = isinstance(done.value, RaftException)
            require(is_refused, "an answer goes only to its own command", done.value)

        words = [*pending.once, "incr", "another"]
        future = Future(words)
        future.add_done_callback(self.world.aloud(check))
        self.simulation.count("reused number")
        pending.machine.service.call(Call(words, 0, future))
        pending.machine.service.replica.flush_replies()

    def _carried(self, value: Any) -> Any:
        """Convert a reply of RAFT.ONCE into the reply of the write that it wraps."""
        if not isinstance(value, dict):
            return value
        parser = ReplyParser(text=True)
        parser.feed(value["bypass"])
        (answer,) = parser.take()
        return answer

    def _send_again(self, pending: Pending) -> None:
        """Resend a numbered write whose reply was lost, to any node."""
        ups = [each for each in self.simulation.machines.values() if each.is_up and each.service]
        if pending.is_over:
            return
        if not ups:
            self._over(pending, Outcome.UNKNOWN, None)
            return
        pending.machine = self.random.choice(ups)
        assert pending.machine.serving is not None
        pending.machine.call_soon(self._enter, pending)

    def _over(self, pending: Pending, outcome: Outcome, value: Any) -> None:
        if outcome is Outcome.UNKNOWN and pending.once and self.asking:
            self.doubts += pending.may_be_doubt
            pending.is_in_doubt, pending.may_be_doubt = True, False
            delay = self.random.uniform(0.0, 0.5)
            self.world.harness.after(delay, self._send_again, pending)
            return
        pending.is_over = True
        pending.is_ok = outcome is Outcome.OK
        del self.pending[pending]
        name = "" if pending.client is None else pending.client.name
        returned = FOREVER if outcome is Outcome.UNKNOWN else pending.machine.world.now
        if outcome is Outcome.OK and pending.kind == "set":
            value = None
        operation = Operation(
            pending.key,
            pending.kind,
            pending.argument,
            pending.invoked,
            returned,
            outcome,
            value,
            f"{name}@{pending.machine.nid}"
            + ("" if pending.level == LINEARIZABLE else f" ({pending.level})"),
        )
        if pending.level in JUDGED:
            self.history.append(operation)
        self.results[outcome.value] = self.results.get(outcome.value, 0) + 1
        self.doubts += outcome is Outcome.UNKNOWN and pending.may_be_doubt
        self.simulation.log_event(pending.machine.nid, "client %s", operation)
        if pending.client is not None:
            self._later(pending.client)

    def node_died(self, machine: Machine) -> None:
        """End the commands in flight at a node that died."""
        for pending in [each for each in self.pending if each.machine is machine]:
            outcome = Outcome.FAILED if pending.kind == "get" else Outcome.UNKNOWN
            self._over(pending, outcome, None)

    # Final checks

    def judge(self) -> None:
        """Check that the history is linearizable."""
        for pending in list(self.pending):
            self._over(pending, Outcome.UNKNOWN, None)
        self._judge_appends()  # fails fast where the search below would take long to give up
        complaints = judge(self.history)
        require(not complaints, "linearizability", "\n".join(complaints))

    def _judge_appends(self) -> None:
        """Check that acknowledged appends appear exactly once, and unknown ones at most once."""
        last: dict[str, Operation] = {}
        for op in self.history:
            if op.kind == "get" and op.outcome is Outcome.OK:
                known = last.get(op.key)
                if known is None or op.returned > known.returned:
                    last[op.key] = op
        for op in self.history:
            end = last.get(op.key)
            if op.kind != "append" or end is None or not end.client.startswith("@"):
                continue
            shown = (end.result or "").count(op.argument)
            allowed = {Outcome.OK: (1,), Outcome.FAILED: (0,), Outcome.UNKNOWN: (0, 1)}
            if op.outcome is Outcome.OK and op.returned > end.invoked:
                continue  # it was still in flight
            require(shown in allowed[op.outcome], "one effect of each write", str(op), shown)


class SimCall(Call):
    """A command that records the applied index at the time of its reply."""

    __slots__ = ("pending",)

    def deliver(self, value: Any, source: Any) -> None:
        self.pending.index = self.pending.machine.service.replica.log.applier.index
        super().deliver(value, source)


FAILURES = ("TRYAGAIN", "CLUSTERDOWN", "LOADING", "TOOLATE", "OOM")
