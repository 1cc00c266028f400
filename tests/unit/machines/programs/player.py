"""Runs a program on a test cluster and on plain objects, and compares them after every step.

| step | what it does |
| --- | --- |
| `("write", lines, lines, ...)` | runs each list of statements as a write, all in flight at once |
| `("read", lines)` | runs statements as a read |
| `("meddle", lines)` | runs statements as a read that tries to change the state |
| `("put", "key, value")` | passes typed arguments, and gets a typed answer |
| `("send", "key, value")` | the same, as text, which our client sends to release 0.6 |
| `("wait", seconds)` | lets time pass |
| `("restart",)`, `("failover",)` | restarts from a snapshot and from the log; changes the leader |
| `("release", number)` | deploys release 1 or 2 over the data of the other |
| `("rollout", leader, lines, ...)` | writes through node 1 with release 1, while node 2 has 2 |
| `("break", source)` | deploys a `Changed` record that lacks a field, and follows any advice |
| `("strand", source, row)` | the same, while only a waiting timer holds such a record |

The change feed must add up to the same state.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from operator import attrgetter
from typing import Any, Final
from unittest import mock

from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.errors import CommandError, Duplicate, RaftException
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.data.plain import replace_scalars
from pyraft_fast.testing import Cluster
from pyraft_fast.testing._programs import ProgramCode
from tests.unit.machines.programs.kinds import NEW, OLD, PLAIN
from tests.unit.machines.programs.mirror import Mirror
from tests.unit.machines.programs.plain import Plain
from tests.unit.machines.programs.scope import Undo, exactly, extend, load, outcomes
from tests.unit.machines.text_calls import as_text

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
    def keep(self, key: int, row: Row) -> None:
        self.rows[key] = row

    @write
    def send(self, entry: tuple[Key, Value]) -> tuple[Key, Value]:
        self.a[entry[0]] = entry[1]
        return entry
"""
MIGRATED: Final = """
class Migrated(M, name="m", version=2, earlier=[M], drops=[]):
    rows: {rows}
    put = write(since=1)(M.put.method)
"""
CONVERTER: Final = """
    @converts("rows")
    @staticmethod
    def convert(old: Row) -> Changed:
        return changed(old)
"""
KEEP: Final = """
    @write(since=1)
    def keep(self, key: int, row: Changed) -> None:
        self.rows[key] = row
"""
RENAMED: Final = re.compile(r'(\w+): Annotated\[(.*), Stored\(name="(\w+)"\)\]')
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
        if not any(words in str(error) for words in ("the same dict", "deadline")):
            raise
        return "refused"  # a write may make both mistakes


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


def parts_of(field: Any, hidden: str = "") -> list[str]:
    """The items of a dict, or else the one value."""
    return [exactly(one, hidden) for one in (field.items() if isinstance(field, dict) else [field])]


def substituted(names: dict[str, str], text: str) -> str:
    """The text with some words replaced."""
    return re.sub(r"\w+", lambda word: names.get(word[0], word[0]), text) if names else text


class Player:
    """The plain objects have the fields of both releases, each of which must keep the other's."""

    def __init__(self, source: str) -> None:
        renamed = r'    \1: Annotated[\2, Stored(name="old_\1")]'
        self._renames = bool(RENAMED.search(source))
        source += (
            re.sub(r"    (log|rows|timers): (.*)", renamed, MACHINE) if self._renames else MACHINE
        )
        self._former = {name: stored.lower() for name, _, stored in RENAMED.findall(source)}
        first = substituted(self._former, RENAMED.sub(r"\1: \2", source))
        self._both = load(re.sub(f"{OLD}|{NEW}|{PLAIN}", "", source))
        self._releases = {2: load(source.replace(NEW, "")), 1: load(first.replace(OLD, ""))}
        self._plain = Plain(self._both["M"])
        self._choose(1)
        self.cluster = Cluster(self.names["M"], nodes=2)
        self._mirror: Mirror | None = None

    def _choose(self, number: int) -> None:
        self.names, self._hidden = self._releases[number], "added" if number == 1 else "gone"
        words = self._former if number == 1 else {}
        self._own = partial(substituted, words)
        self._usual = partial(substituted, {old: name for name, old in words.items()})

    def _lines(self, lines: list[str]) -> list[str]:
        return [*map(self._own, lines)]

    def _answer(self, found: Any) -> Any:
        return [*map(self._usual, found)] if isinstance(found, list) else found

    def step(self, name: str, *args: Any) -> None:
        """Take one step, and compare the states."""
        getattr(self, f"_{name}")(*args)
        if name not in ("read", "break", "strand"):
            self._read(STATE)
            self._compare_feed(is_new_node=name in ("restart", "release", "rollout"))

    def _compare_feed(self, is_new_node: bool) -> None:
        if self._mirror is None or is_new_node:
            self._mirror = Mirror(self.cluster, self.names["M"])
        state = self._mirror.state()
        for field in ("a", "b", "all", "n", "lists", "rows", "log"):
            found = sorted(map(self._usual, parts_of(state[self._own(field)])))
            wanted = sorted(parts_of(self._plain.read(attrgetter(field)), self._hidden))
            compare(str(found), str(wanted), f"the feed of {field}")

    def _statements(self, lines: list[str]) -> Callable[[Any], list[str]]:
        return lambda m: outcomes(self._both, m, lines, self._hidden)

    def _read(self, lines: list[str]) -> None:
        found = self.cluster[self.names["M"]].look(self._lines(lines))
        compare(self._answer(found), self._plain.read(self._statements(lines)), lines)

    def _meddle(self, lines: list[str]) -> None:
        for line in self._lines(lines):
            with suppress(RaftException):
                self.cluster[self.names["M"]].look([line])

    def _write(self, *writes: list[str]) -> None:
        group = self.cluster.leader.group
        with mock.patch.object(group, "deliver", lambda: None):  # nothing is applied yet
            run = self.cluster.later[self.names["M"]].run
            replies = [run(self._lines(lines)) for lines in writes]
        group.deliver()
        self.cluster.settle()
        for lines, reply in zip(writes, replies, strict=True):
            wanted = outcome(partial(self._plain.write, self._statements(lines)))
            compare(self._answer(outcome(reply.get)), wanted, lines)

    def _stored(self, entry: str) -> Any:
        key, value = eval(entry, self._both)
        self._plain.write(lambda m: m.a.update({key: value}))
        return key, value

    def _put(self, entry: str) -> None:
        answer = self.cluster[self.names["M"]].put(*eval(self._own(entry), self.names))
        wanted = exactly(self._stored(entry)[1], self._hidden)
        compare(self._usual(exactly(answer)), wanted, "the answer")

    def _send(self, entry: str) -> None:
        send = shape_of(self.names["M"]).methods["send"]
        value = eval(self._own(entry), self.names)
        binary: list[bytes] = []
        replace_scalars(send.words((value,), {})[1], bytes, binary.append)
        # JSON cannot carry binary data in a type that pydantic reads, such as an `Iterable`.
        if binary and send.parameters[0].form.traits.has_two_formats:
            self._put(entry)
            return
        answer = self.cluster.command(send.pinned, *as_text(send, value))
        received = send.answer.take(over_the_wire(answer, 3))
        wanted = exactly(self._stored(entry), self._hidden)
        compare(self._usual(exactly(received)), wanted, "the answer")
        assert is_flattened(over_the_wire(answer, 2), over_the_wire(answer, 3))

    def _wait(self, seconds: int) -> None:
        self.cluster.pass_time(seconds)
        self._plain.pass_time(seconds)

    def _restart(self) -> None:
        self.cluster.restart()

    def _failover(self) -> None:
        self.cluster.change_leader()

    def _release(self, number: int) -> None:
        self._choose(number)
        self.cluster.upgrade(self.names["M"])

    def _rollout(self, leader: int, *writes: list[str]) -> None:
        """Whichever node leads, the results must be those of release 2, which is deployed."""
        cluster, first = self.cluster, self._releases[1]
        start, programs = cluster._start, {1: ProgramCode(machines=[first["M"]])}

        def start_mixed(number: int, saved: Any) -> Any:
            with mock.patch.object(cluster, "_program", programs.get(number, cluster._program)):
                return start(number, saved)

        with mock.patch.object(cluster, "_start", start_mixed):
            cluster.restart()
        if cluster.leader.number != leader:
            cluster.change_leader()
        with self._taking_any_line(1, self._former), self._taking_any_line(2, {}):
            for lines in writes:
                reply = cluster._replica(1).node[first["M"]].run(lines)
                statements = partial(outcomes, self._both, lines=lines, hidden="added")
                compare(outcome(reply.get), outcome(partial(self._plain.write, statements)), lines)
        with mock.patch.object(cluster._program, "dismiss"):  # node 1 is not among its nodes
            cluster.restart()

    def _taking_any_line(self, release: int, words: dict[str, str]) -> Any:
        """Let a release translate the statements itself, since the caller cannot choose it."""
        usual = {old: name for name, old in words.items()}

        def run(names: Any, m: Any, lines: list[str]) -> list[str]:
            shown = outcomes(names, m, [substituted(words, line) for line in lines], "added")
            return [substituted(usual, text) for text in shown]

        return mock.patch.dict(self._releases[release], outcomes=run)

    def _break(self, source: str) -> None:
        """Whatever a refusal advises, the fields that both releases declare must survive."""
        migrated, last = self._migrated(), ""
        advice = self._migrate(source + migrated)
        if self._plain.read(lambda m: m.rows) and re.search("renamed|f4: list", source):
            assert advice, "a release that loses a field was accepted"
        if line := re.search(r"If it was renamed, declare `\w+(.*?)`", advice):
            source, last = source.replace("renamed: int", f"renamed{line[1]}"), "renamed"
        else:
            assert not advice or "@converts" in advice, f"the refusal gives no advice: {advice}"
            migrated += CONVERTER
        refusal = advice and self._migrate(source + migrated)
        while path := re.search(r"delete it with drops=\[('.*?')\]$", refusal):
            assert path[1] not in migrated, f"following the advice does not help: {refusal}"
            migrated = migrated.replace("drops=[", f"drops=[{path[1]}, ")
            refusal = self._migrate(source + migrated)
        assert not refusal, f"the advice {advice!r} leads to {refusal!r}"
        kept = "out = [(key, surviving(row), {}) for key, row in m.rows.items()]"
        lines = [*STATE[:4], *STATE[5:], kept.format(last and "field(row, 'renamed')")]
        found = self.cluster[self.names["Migrated"]].look(lines)
        self._both.update({name: self.names[name] for name in ("field", "surviving")})
        lines[-1] = kept.format(last and "field(row, 'f4')")
        wanted = self._plain.read(self._statements(lines))
        compare(found, wanted, [f"after the advice {advice!r}"] * len(found))

    def _strand(self, source: str, row: str) -> None:
        """The release is refused, or the timer fails and stays, or its record arrives."""
        self._write(["m.rows.clear()"])
        self.cluster[self.names["M"]].run([f"m.timers.after(1, key='row').keep(1, {row})"])
        if advice := self._migrate(source + self._migrated() + KEEP):
            assert re.search("@converts|since=2", advice), f"the refusal gives no advice: {advice}"
            return
        assert not re.search("renamed|instead", source), "a timer would lose a field"
        self.cluster.pass_time(2)
        self._both.update({name: self.names[name] for name in ("field", "surviving")})
        lines = ["out = 'row' in m.timers", "out = surviving(m.rows[1])"]
        wanted = outcomes(self._both, None, ["out = False", f"out = surviving({row})"], "gone")
        wanted = ["True", "KeyError"] if "f4: list" in source else wanted
        compare(self.cluster[self.names["Migrated"]].look(lines), wanted, lines)

    def _migrated(self) -> str:
        rows = "Table[int, Changed]"
        rows = f'Annotated[{rows}, Stored(name="old_rows")]' if self._renames else rows
        return MIGRATED.format(rows=rows)

    def _migrate(self, source: str) -> str:
        """Deploy a class. Returns the refusal, if any."""
        extend(self.names, source)
        try:
            self.cluster.upgrade(self.names["Migrated"])
        except RaftException as error:
            return str(error)
        return ""


def program(key: str = "str", value: str = "int", classes: str = "") -> str:
    """The source of a program with these types, whose rows are numbers."""
    return f"{classes}\nKey, Value, Row, INDEXES = {key}, {value}, int, dict(by=Index('rows'))\n"


def play(source: str, steps: Sequence[Step]) -> None:
    """Raise an exception unless the machine acts like plain Python."""
    player = Player(source)
    with player.cluster:
        for step in steps:
            player.step(*step)
