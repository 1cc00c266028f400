"""A node's serving loop with a fake log, rounds, transports and handlers, driven by the test.

`ScriptedNode` plays the steps of `turn_script`, and `seen` returns what is observable after each. A
command's second word tells its handler what to do.
"""

from collections import deque
from copy import copy
from functools import partial
from operator import attrgetter
from threading import RLock
from types import SimpleNamespace
from typing import Any

from pyraft_fast._commands.admission import Admission
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.pacing import Pacing
from pyraft_fast._commands.spec import CONNECTION, LOCAL, CommandSpec
from pyraft_fast._native import _entry, _resp
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.clients.features.transactions import Transaction, discard
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.sockets.dispatcher import Dispatcher
from pyraft_fast._server.dispatch.bound_command import BoundCommand, Hooks
from pyraft_fast._server.dispatch.command_stats import CommandStats, Stopwatch
from pyraft_fast._server.dispatch.output import OutputStage
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import ReadMode, Rounds, read_group
from pyraft_fast._server.link.members import NOBODY
from pyraft_fast._server.machine_writes.routing import BatchRouter
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.channels import Channels
from pyraft_fast._store.computed import Executor
from pyraft_fast.errors import ClusterDown, CommandError, TryAgain, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.read_level import ReadLevel

LOW_BOUNDS = {
    "batch_bytes_soft": 60,
    "batch_commands_max": 4,
    "batch_reads_max": 3,
    "due_bytes_max": 700,
    "output_bytes_max": 4000,
    "output_bytes_pause": 500,
    "pipeline_commands_max": 12,
    "unanswered_bytes_max": 300,
}
VALUES = {
    "ok": "OK", "nil": None, "one": {"k": 1}, "map": {"a": 1, "b": [2, "c"]}, "big": "x" * 300,
    "huge": "y" * 3000, "raw": {"bypass": b"+raw\r\n"}, "bye": {"quit_after_send": "bye"},
    "drop": {"quit": None}, "formless": [1, object], "formless map": {"k": object},
}  # fmt: skip
ERRORS: dict[str, BaseException] = {
    "raft": TryAgain("not now"),
    "value": ValueError("no such value"),
    "exit": SystemExit(3),
}
OUTCOMES = [*(name for name in VALUES if name not in ("bye", "drop")), *ERRORS]
# name: the command's kind, and how many words it takes
TABLE = {
    "set": ("write", 2, 3), "add": ("write", 2, 3), "once": ("write", 2, 3),
    "swap": ("write", 2, 3), "get": ("read", 2, 2), "sum": ("read", 2, 2),
    "ping": ("at_once", 1, 2), "info": ("alone", 2, 2), "auth": ("connection", 2, 2),
    "hello": ("connection", 2, 3), "level": ("connection", 3, 3), "mute": ("connection", 3, 3),
    "multi": ("connection", 1, 1), "exec": ("connection", 1, 1), "discard": ("connection", 1, 1),
}  # fmt: skip
ME, OTHER, START = 7, 8, 1
FRESH_JOINS, ON_HOLD_MAX = 4, 6


def shown(value: Any) -> Any:
    return (type(value).__name__, str(value)) if isinstance(value, BaseException) else value


class Client(Connection):
    """A connection, together with its client's end."""

    client: Transport
    dispatcher: Dispatcher
    name: str

    def send(self, *commands: list[str]) -> None:
        """Dispatch commands, and leave their batch and their round open."""
        self.input.parser.feed(b"".join(map(_resp.encode_command, commands)))
        self.dispatcher.pump()


class Transport:
    """Keeps what was written. A stalled client reads none of it."""

    def __init__(self, world: ScriptedNode, line: Client) -> None:
        self.world = world
        self.line = line
        self.inbox = b""
        self.unread = 0
        self.stalls = self.paused = self.closed = False

    def note(self, *what: Any) -> None:
        self.world.log.append((self.line.name, *what))

    def write(self, data: Any) -> None:
        self.note("write", bytes(data))
        if self.stalls:
            self.unread += len(data)
            if self.unread > LOW_BOUNDS["output_bytes_pause"] and not self.line.state.is_behind:
                self.line.dispatcher.pause_writing()

    def get_write_buffer_size(self) -> int:
        return self.unread

    def set_write_buffer_limits(self, high: int) -> None:
        pass

    def get_extra_info(self, name: str) -> None:
        return None

    def pause_reading(self) -> None:
        self.note("pause")
        self.paused = True

    def resume_reading(self) -> None:
        self.note("resume")
        self.paused = False

    def close(self) -> None:
        self.note("close")
        self.closed = True

    def abort(self) -> None:
        self.note("abort")
        self.closed = True

    def deliver(self, size: int) -> bool:
        if self.closed or self.paused or not self.inbox:
            return False
        data, self.inbox = self.inbox[:size], self.inbox[size:]
        self.line.dispatcher.data_received(data)
        return True


class Allowance:
    """Lets `left` reads run without a round."""

    def __init__(self, left: int) -> None:
        self.left = left

    def __call__(self) -> bool:
        self.left -= 1
        return self.left >= 0


class PlayedQueue(ReadQueue):
    """A read queue whose rounds the world plays."""

    def __init__(self) -> None:
        """The world sets the fields that are used."""

    def take_turn(self) -> bool:
        return False


class Caller(Requester):
    """The origin of in-process calls."""

    def __init__(self, world: ScriptedNode) -> None:
        super().__init__()
        self.world, self.name = world, "call"
        self.read_mode = world.levels[0]

    def deliver(self, value: Any, source: Any) -> None:
        self.world.log.append((self.name, "answer", shown(value)))

    def proceed(self) -> None:
        if self.queued:
            self.world.front.reader.run_reads(self)


class ScriptedNode:
    """One node; `log` is what happened in a step, in order."""

    def __init__(self, password: str | None = None) -> None:
        self.groups = 0  # read groups so far
        self.log: list[Any] = []
        self.time = 1.0
        self.due: list[Any] = []  # run at the end of the turn
        self.behind = self.grows = False  # the sent batch is still in the pipe; it can still grow
        self.given: dict[int, tuple[int, bytes]] = {}  # commands by the number of their batch
        self.asked_idle = 0
        self.rounds = Rounds("linearizable", lambda group: None)
        self.rounds.open = self.new_group()
        local = read_group("local", confirmed=True)
        self.levels = [
            ReadMode(ReadLevel("any"), Allowance(left), local, self.rounds)
            for left in (0, 1 << 30, FRESH_JOINS)
        ]
        self.asked: deque[Any] = deque()
        self.futures: deque[Future] = deque()
        self.dispatch_table = {name: self.command(name) for name in TABLE}
        self.senders_to_flush: list[Any] = []
        self.on_hold: deque[Any] = deque()
        store = SimpleNamespace(
            channels=Channels(),
            tracker=SimpleNamespace(listeners=SimpleNamespace(touch=None)),
            changes=SimpleNamespace(tracking=SimpleNamespace(end=id), on_expired={}),
            data={},
            get_raw={}.get,
            deadlines=None,
            level=LEVEL,
            agreement=SimpleNamespace(index=0),
            outcome=SimpleNamespace(log=[], add_failure=self.noted("failure")),
            databases=SimpleNamespace(
                attach_once=lambda once: None,
                enter=lambda _: SimpleNamespace(data={}, deadlines=None),
                first_keys={},
            ),
            begin=self.noted("begin"),
            begin_read=self.noted("begin read"),
        )
        self.host: Any = SimpleNamespace(data_lock=RLock(), store=store, name="host")
        self.host.command_gate = Gate()
        gate: Any = PlayedQueue()
        gate.clock_ms, gate.behind, gate.applied = 7, [1], self.noted("applied")
        gate.steady_ns = lambda: int(self.time * 1e9)
        gate.default, gate.strict, gate.linearizable = self.levels[0], self.levels[0], self.rounds
        loop: Any = SimpleNamespace(
            time=lambda: self.time,
            call_soon=self.due.append,
            call_later=lambda _, function, *args: self.due.append(partial(function, *args)),
            call_soon_threadsafe=lambda function, *args: function(*args),
        )
        self.proposer = Proposer(
            loop,
            self.senders_to_flush,
            lambda: self.front.resume(),
            self.noted("arm"),
            BatchRouter({}),
        )
        self.proposer.new_session(START, self)
        self.proposer.flow.sent_max, self.proposer.flow.unsent_max, self.proposer.flow.bytes_max = (
            2,
            3,
            400,
        )
        self.proposer.set_serving(True)
        table: Any = SimpleNamespace(
            has=self.dispatch_table.__contains__,
            known={},
            waits=SimpleNamespace(waiters={}, awaited={}, starting=()),
            find=self.find,
            logged={},
            noted={},
            version=0,
            find_logged=self.find_logged,
            value_filter=None,
            stopwatch=Stopwatch(),
            unknown=CommandStats(),
            executor=Executor(),
            command_stats={},
        )
        track: Any = SimpleNamespace(every=0, index=0)
        self.applier = Applier(
            self.host,
            table,
            self.proposer,
            gate,
            self.noted("members"),
            track,
        )
        self.applier.incarnation = ME
        reader = Reader(self.host, self.proposer, gate, table.stopwatch, OutputStage(loop))
        self.front = Front(loop, table, reader, flush_soon=lambda: None, members=lambda: NOBODY)
        self.permissions: Any = SimpleNamespace(
            begin=lambda line: setattr(line.caller, "is_authenticated", password is None)
        )
        self.front.clock = self.time
        self.watching: Any = SimpleNamespace(by_client={}, leave=lambda client: None)
        self.call = Caller(self)
        self.lines: list[Any] = []
        self.slots = [self.connect() for _ in range(3)]

    def noted(self, name: str) -> Any:
        return lambda *values: self.log.append((name, *values))

    def command(self, name: str) -> BoundCommand:
        kind, words_min, words_max = TABLE[name]
        spec = CommandSpec(
            name,
            partial(self.handle, name),
            kind={"at_once": CONNECTION, "alone": LOCAL}.get(kind, kind),
            words_min=words_min,
            words_max=words_max,
            source=Source.BUILT_IN,
            admission=Admission(at_once=kind == "at_once", before_auth=name in ("auth", "hello")),
            pacing=Pacing(estimate_words_min=2 if name == "swap" else 3),
        )
        if spec.kind == CONNECTION:
            return BoundCommand.for_connection(spec, spec.function, {name: 1})
        hooks = Hooks(
            noop=self.idle if name == "once" else None,
            estimate_reply=self.weigh if name in ("swap", "add") else None,
        )
        command = BoundCommand.for_calls(spec, spec.function, {name: 1}, hooks=hooks)
        command.noop_score = 40  # its writes are taken for idle at first
        return command

    # Called by the loop

    def propose(self, start: int, number: int, count: int, payload: bytes) -> bool:
        self.log.append(("propose", start, number, count, payload))
        self.given[number] = count, payload
        return self.grows

    def add(self, count: int, payload: bytes) -> bool:
        self.log.append(("add", count, payload, self.grows))
        if self.grows:
            before, first = self.given[max(self.given)]
            self.given[max(self.given)] = before + count, first + payload
        return self.grows

    def is_behind(self) -> bool:
        return self.behind

    def find(self, name: str, target: int = 0) -> Any:
        command = self.dispatch_table.get(name.lower())
        self.log.append(("look up", name))
        if command is not None:
            self.front.dispatch_table.known[name] = command
        return command

    def find_logged(self, target: int, name: str) -> Any:
        self.log.append(("look up in the log", target, name))
        return self.dispatch_table.get(name.lower())

    def hold(self, receiver: Any, out: object) -> None:
        if len(self.on_hold) >= ON_HOLD_MAX:
            receiver.refuse_held(out, "too much is on hold")
        else:
            self.on_hold.append((receiver, out))

    def handle(self, name: str, subject: Any, words: list[str]) -> Any:
        what = words[1] if len(words) > 1 else "ok"
        self.log.append((subject.name, words, self.applier.position, self.front.reader.reading))
        if name == "auth":
            subject.caller.is_authenticated = True
        elif name == "hello":
            subject.proto = 5 - subject.proto
        elif name == "level":
            subject.read_mode = self.levels[int(words[2])]
        elif name == "mute":
            subject.mute = int(words[2])
        elif name == "multi":
            subject.transaction = Transaction(subject)
        elif name == "discard":
            discard(subject)
        elif name == "info" and what in ("slow", "done"):
            future = Future()
            if what == "done":
                future.set("done")
            else:
                self.futures.append(future)
            return future
        if what in ERRORS and name != "ping":
            raise copy(ERRORS[what])
        return VALUES.get(what, what)

    def idle(self, subject: Any, words: list[str]) -> Any:
        self.log.append(("idle?", subject.name, words, self.front.reader.reading))
        self.asked_idle += 1
        if self.asked_idle % 7 == 0:
            raise copy(ERRORS["raft" if self.asked_idle % 2 else "value"])
        would = self.asked_idle % 5 == 0 or words[1] == "nil"
        return NotImplemented if would else ["nothing", *words]

    def weigh(self, subject: Any, words: list[str]) -> int:
        self.log.append(("weigh", subject.name, words))
        if words[1] in ERRORS:
            raise copy(ERRORS[words[1]])
        return len(str(VALUES.get(words[1])))

    def new_group(self) -> Any:
        self.groups += 1
        group = read_group("linearizable")
        group.context = self.groups
        return group

    def connect(self) -> Client:
        line = Client(self.front, self.permissions, self.watching)
        line.name = f"line {len(self.lines)}"
        line.client = Transport(self, line)
        line.dispatcher = Dispatcher(line)
        line.dispatcher.connection_made(line.client)  # type: ignore[arg-type]
        self.lines.append(line)
        return line

    # Steps of a script

    def come(self, slot: int, data: bytes, sizes: list[int]) -> None:
        client = self.slots[slot].client
        client.inbox += data
        for size in sizes:
            if not client.deliver(size):
                break

    def turn_ends(self) -> None:
        due, self.due[:] = list(self.due), []
        for function in due:
            function()
        if self.rounds.open.requesters:
            self.asked.append(self.rounds.open)
            self.rounds.open = self.new_group()

    def record(self, origin: int, start: int, number: int, count: int, payload: bytes) -> None:
        index = self.applier.index + 1
        self.applier.record(
            _entry.seal(
                _entry.KIND_COMMANDS, index, 1, 10 * index, origin, start, number, count, payload
            )
        )

    def applied(self) -> None:
        """Apply the oldest proposed batch."""
        if self.given:
            number = min(self.given)
            self.record(ME, START, number, *self.given.pop(number))

    def foreign(self, commands: list[Any]) -> None:
        batch = _entry.Batch()
        for target, words in commands:
            batch.add(words, target)
        count = batch.count
        self.record(0, 0, 0, count, batch.take())

    def pipe(self, behind: bool, grows: bool) -> None:
        self.behind, self.grows = behind, grows

    def lead(self, known: bool) -> None:
        self.proposer.set_serving(known)

    def confirm(self, late: int, failed: bool) -> None:
        if len(self.asked) > late:
            group = self.asked[late]
            del self.asked[late]
            if failed:
                group.error = ClusterDown("no majority")
            else:
                self.levels[2].is_current = Allowance(FRESH_JOINS)
            group.confirm(self.senders_to_flush)

    def settle(self) -> None:
        senders_to_flush, self.senders_to_flush[:] = list(self.senders_to_flush), []
        for origin in senders_to_flush:
            origin.flush_replies()
        self.front.output.send()

    def calls(self, commands: list[Any]) -> None:
        for target, words in commands:
            command = self.dispatch_table[words[0].lower()]
            if not command.write:
                self.front.reader.read(self.call, command, words)
            elif target or not self.front.reader.write_noop(self.call, command, words):
                try:
                    self.proposer.write(self.call, words, target)
                except CommandError as error:
                    self.log.append(shown(error))

    def stall(self, slot: int) -> None:
        self.slots[slot].client.stalls = True

    def drain(self, slot: int) -> None:
        client = self.slots[slot].client
        client.stalls, client.unread = False, 0
        if self.slots[slot].state.is_behind and not client.closed:
            self.slots[slot].dispatcher.resume_writing()

    def finish(self) -> None:
        if self.futures:
            self.futures.popleft().set("late")

    def load(self, on: bool, failed: bool) -> None:
        self.front.gate.loading = on
        if not on:
            self.front.reader.go_on(Uncertain("no snapshot") if failed else None)

    def close(self, on: bool) -> None:
        self.front.gate.closed = ClusterDown("removed") if on else None

    def keep(self, on: bool) -> None:
        while self.on_hold and not on:
            receiver, out = self.on_hold.popleft()
            receiver.release(out)
        holder: Any = SimpleNamespace(hold=self.hold) if on else None
        self.front.reader.hold_output(holder)

    def end(self, slot: int) -> None:
        if not self.slots[slot].client.closed:
            self.slots[slot].dispatcher.eof_received()

    def lose(self, slot: int) -> None:
        self.slots[slot].dispatcher.connection_lost(None)
        self.slots[slot] = self.connect()

    def reap(self) -> None:
        for slot, line in enumerate(self.slots):
            if line.client.closed:
                self.lose(slot)

    # Observable state

    def play(self, name: str, *args: Any) -> dict[str, Any]:
        """Take a step, and return what is observable after it."""
        self.time += 0.001
        self.front.clock = self.time
        getattr(self, name)(*args)
        return self.seen()

    def origin(self, origin: Any) -> dict[str, Any]:
        return {
            "waiting": origin.waiting,
            "runs": [(run.group.context, run.words[run.done :]) for run in origin.runs],
            "serial": origin.batch_serial,
            "rides": origin.piggybacks,
            "idle": origin.noop_writes,
            "out": bytes(origin.out),
            "dirty": origin.needs_flush,
            "may read": origin.may_read(),
        }

    def line(self, line: Any) -> dict[str, Any]:
        plain = (
            "answered", "unconfirmed", "mute", "proto", "is_reading", "info.seen",
            "budget.due_bytes", "budget.unestimated",
            "state.phase", "state.wait", "state.is_behind", "state.has_ended",
        )  # fmt: skip
        queued = None if line.transaction is None else len(line.transaction.commands)
        return {
            **self.origin(line),
            **{name: attrgetter(name)(line) for name in plain},
            "queued": queued,
            "late": (line.late_at, [shown(value) for value in line.late]),
            "parser": line.input.parser.pending,
            "connected": line.transport is not None,
        }

    def seen(self) -> dict[str, Any]:
        log, self.log[:] = list(self.log), []
        proposer, applier, stats = self.proposer, self.applier, self.front.stats
        return {
            "log": log,
            "call": self.origin(self.call),
            "lines": [self.line(line) for line in self.slots],
            "dirty": len(self.senders_to_flush),
            "stats": (stats.commands, stats.bytes_in, stats.bytes_out),
            "postponed": len(self.front.reader.postponed),
            "staged": not self.front.output.is_empty,
            "proposer": (
                proposer.serial,
                proposer.flow.is_full,
                proposer.pending_batches,
                len(self.due),
            ),
            "open": (proposer.open.born, len(proposer.open.commands), len(proposer.open.ops)),
            "applier": (applier.index, applier.position, applier.commands, applier.log_bytes),
            "group": (self.rounds.open.count, len(self.rounds.open.requesters)),
        }
