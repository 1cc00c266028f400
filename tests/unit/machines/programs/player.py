"""Runs a program on a test cluster and on plain objects, and compares them after every step.

| step | what it does |
| --- | --- |
| `("write", lines, lines, ...)` | runs each list of statements as a write, all in flight at once |
| `("read", lines)` | runs statements as a read |
| `("put", "key, value")` | passes typed arguments, and gets a typed answer |
| `("send", "key, value")` | the same, as our client does it over a connection |
| `("wait", seconds)` | lets time pass |
| `("restart",)`, `("failover",)` | restarts from a snapshot and from the log; changes the leader |
| `("release", number)` | deploys release 1 or 2 over the data of the other |
| `("break", source)` | deploys a `Changed` record that lacks a field, and follows the advice |
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from itertools import takewhile
from typing import Any, Final
from unittest import mock

from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.client._typed import written
from pyraft_fast.errors import CommandError, Duplicate, RaftException
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.programs.kinds import NEW
from tests.unit.machines.programs.plain import Plain
from tests.unit.machines.programs.scope import Undo, exactly, extend, load, outcomes

Step = tuple[Any, ...]
# A program declares Key, Value, Row and INDEXES.
MACHINE: Final = """
class M(Machine):
    a: dict[Key, Value]
    b: dict[Key, Value]
    all: dict[int, dict[Key, Value]]
    n: Counter[Key]
    lists: defaultdict[Key, list[Value]]
    log: list[Value]
    rows: Table[int, Row]
    timers: Timers
    vars().update(INDEXES)

    @write
    def run(self, lines: list[str]) -> list[str]:
        return outcomes(globals(), self, lines)

    @read
    def look(self, lines: list[str]) -> list[str]:
        return outcomes(globals(), self, lines)

    @write
    def put(self, key: Key, value: Value) -> Value:
        self.a[key] = value
        return value

    @write
    def send(self, entry: tuple[Key, Value]) -> tuple[Key, Value]:
        self.a[entry[0]] = entry[1]
        return entry
"""
MIGRATED: Final = """
class Migrated(M, name="m", version=2, earlier=[M], {drops}):
    rows: Table[int, Changed]
"""
CONVERTER: Final = """
    @converts("rows")
    @staticmethod
    def convert(old: Row) -> Changed:
        return changed(old)
"""
STATE: Final = [
    *(f"out = [*m.{name}.items()]" for name in ("a", "b", "n", "lists", "rows")),
    "out = [(key, [*one.items()]) for key, one in m.all.items()]",
    "out = m.log, sorted(m.timers)",
    "out = [round(m.rows.seconds_left(key) or -1) for key in m.rows]",
]


def outcome(function: Callable[[], Any]) -> Any:
    """The answer of a write, or the reason why it was undone."""
    try:
        return function()
    except (Undo, Duplicate) as error:
        return "Undo" if isinstance(error, Undo) else "Duplicate"
    except CommandError as error:
        if "the same dict" not in str(error):
            raise
        return "the same dict"


def over_the_wire(answer: Any, protocol: int) -> Any:
    """An answer as a client parses it."""
    reader = ReplyParser(text=True)
    reader.feed(encode(answer, protocol))
    return reader.take()[0]


def is_flattened(two: Any, three: Any) -> bool:
    """Whether a RESP2 answer says the same as a RESP3 one."""
    if isinstance(three, dict):
        three = [part for entry in three.items() for part in entry]
    if isinstance(three, list | tuple):
        return len(two) == len(three) and all(map(is_flattened, two, three))
    return repr(float(two)) == repr(three) if isinstance(three, float) else two == three


def compare(found: Any, wanted: Any, what: Any) -> None:
    """Raise AssertionError, with the first part that differs."""
    if isinstance(found, list) and isinstance(wanted, list):
        for parts in zip(found, wanted, what, strict=True):
            compare(*parts)
    if found != wanted:
        found, wanted = str(found), str(wanted)
        same = takewhile(bool, map(str.__eq__, found, wanted))
        start = max(0, sum(same) - 80)
        shown = slice(start, start + 200)
        raise AssertionError(f"{what}\n  machine: {found[shown]}\n  Python:  {wanted[shown]}")


class Player:
    """The plain objects always have the classes of release 2, whose field release 1 must keep."""

    def __init__(self, source: str) -> None:
        source += MACHINE
        self._new = load(source.replace(NEW, ""))
        self._old = load(source) if NEW in source else self._new
        self.names, self._hidden = self._old, "added"
        self._plain = Plain(self._new["M"])
        self.cluster = Cluster(self.names["M"], nodes=2)

    def step(self, name: str, *args: Any) -> None:
        """Take one step, and compare the states."""
        getattr(self, f"_{name}")(*args)
        if name not in ("read", "break"):
            self._read(STATE)

    def _statements(self, lines: list[str]) -> Callable[[Any], list[str]]:
        return lambda m: outcomes(self._new, m, lines, self._hidden)

    def _read(self, lines: list[str]) -> None:
        found = self.cluster[self.names["M"]].look(lines)
        compare(found, self._plain.read(self._statements(lines)), lines)

    def _write(self, *writes: list[str]) -> None:
        group = self.cluster.leader.group
        with mock.patch.object(group, "deliver", lambda: None):  # nothing is applied yet
            replies = [self.cluster.later[self.names["M"]].run(lines) for lines in writes]
        group.deliver()
        self.cluster.settle()
        for lines, reply in zip(writes, replies, strict=True):
            wanted = outcome(partial(self._plain.write, self._statements(lines)))
            compare(outcome(reply.get), wanted, lines)

    def _stored(self, entry: str) -> Any:
        key, value = eval(entry, self._new)
        self._plain.write(lambda m: m.a.update({key: value}))
        return key, value

    def _put(self, entry: str) -> None:
        answer = self.cluster[self.names["M"]].put(*eval(entry, self.names))
        compare(exactly(answer), exactly(self._stored(entry)[1], self._hidden), "the answer")

    def _send(self, entry: str) -> None:
        send = shape_of(self.names["M"]).methods["send"]
        words = written(send, send.words((eval(entry, self.names),), {}))
        answer = self.cluster.command(send.pinned, words[1].decode())
        received = send.answer.take(over_the_wire(answer, 3))
        compare(exactly(received), exactly(self._stored(entry), self._hidden), "the answer")
        assert is_flattened(over_the_wire(answer, 2), over_the_wire(answer, 3))

    def _wait(self, seconds: int) -> None:
        self.cluster.pass_time(seconds)
        self._plain.pass_time(seconds)

    def _restart(self) -> None:
        self.cluster.restart()

    def _failover(self) -> None:
        self.cluster.change_leader()

    def _release(self, number: int) -> None:
        self.names, self._hidden = (self._old, "added") if number == 1 else (self._new, "")
        self.cluster.upgrade(self.names["M"])

    def _break(self, source: str) -> None:
        """Whatever a refusal advises, the fields that both releases declare must survive."""
        extend(self.names, source)
        advice = self._migrate(MIGRATED.format(drops=""))
        if not self._plain.read(lambda m: m.rows) and not advice:
            return
        assert advice, "a release that loses a field was accepted"
        ways = [MIGRATED.format(drops=drops) for drops in re.findall(r"drops=\[.*?\]", advice)]
        ways += [MIGRATED.format(drops="") + CONVERTER] * ("@converts" in advice)
        assert ways, f"the refusal gives no advice: {advice}"
        refusal = self._migrate(ways[0])
        assert not refusal, f"the advice {advice!r} leads to {refusal!r}"
        lines = [*STATE[:4], *STATE[5:]]
        found = self.cluster[self.names["Migrated"]].look(
            [*lines, "out = [(key, surviving(row)) for key, row in m.rows.items()]"]
        )
        surviving = self.names["surviving"]
        rows = self._plain.read(lambda m: [(key, surviving(row)) for key, row in m.rows.items()])
        wanted = [*self._plain.read(self._statements(lines)), exactly(rows, self._hidden)]
        compare(found, wanted, [f"after the advice {advice!r}"] * len(found))

    def _migrate(self, source: str) -> str:
        """Deploy a class. Returns the refusal, if any."""
        extend(self.names, source)
        try:
            self.cluster.upgrade(self.names["Migrated"])
        except RaftException as error:
            return str(error)
        return ""


def play(source: str, steps: Sequence[Step]) -> None:
    """Raise an exception unless the machine acts like plain Python."""
    player = Player(source)
    with player.cluster:
        for step in steps:
            player.step(*step)
