"""Lets earlier releases write the stored folders that are missing.

    python -m tests.stored.write --python python3.12 --builds build/releases [NAME ...]

A folder that exists is evidence, so it is replaced only if you name it.
"""

import argparse
import json
import lzma
import os
import random
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from tests.e2e.cluster import PATIENT, Node, eventually
from tests.stored import commands, conversions
from tests.stored.folders import (
    FOLDERS,
    GROUP,
    PROGRAMS,
    UNACKNOWLEDGED,
    UNTIL,
    Connection,
    Dialogue,
    Expected,
    Words,
    connected,
    differences,
    freeze,
    kill,
    start,
)
from tests.stored.releases import COMMITS, built, environment_in, git
from tests.unit.handlers.generated import HEAD, draw_commands, draw_handler

# A node that is opened may call its members' old addresses, so these lie below the tests' ports.
FIRST_PORT: Final = 9410
ROUNDS: Final = {"red": 1, "blue": 2, "green": 3}  # with two groups, both get one
READS_BY_TYPE: Final = {
    "string": ["GET"],
    "list": ["LRANGE", "0", "-1"],
    "hash": ["HGETALL"],
    "set": ["SMEMBERS"],
    "zset": ["ZRANGE", "0", "-1", "WITHSCORES"],
    "stream": ["XRANGE", "-", "+"],
}


def segments_in(folder: Path) -> list[Path]:
    return [*folder.glob("raft_*.wal"), *folder.glob("raft_*.log")]


class Writer:
    """Runs one release in a temporary folder, and collects the files to store."""

    def __init__(self, name: str, level: int, python: str, release: Path, place: Path) -> None:
        self.name, self.level, self.python, self.place = name, level, python, place
        self.environment = {"STORED_LEVEL": str(level)}
        self.path = {"PYTHONPATH": str(release)}
        self.groups = 1
        self.nodes: list[Node] = []
        self.saved = place / "saved"
        self.saved.mkdir()

    def begin(self, program: str | bytes, count: int = 1) -> list[Node]:
        """Start a new cluster, with a program from `programs/` or with this source."""
        source = (PROGRAMS / program).read_bytes() if isinstance(program, str) else program
        (self.place / "program.py").write_bytes(source)
        for number in range(1, count + 1):
            port = FIRST_PORT + 10 * number
            self.nodes.append(Node(str(number), self.place / f"n{number}", port, ["program.py"]))
        self.start(*self.nodes)
        return self.nodes

    def start(self, *nodes: Node) -> None:
        flags = ["--digests", "all", *PATIENT]
        flags += ["--groups", str(self.groups)] if self.groups > 1 else []
        for node in nodes:
            node.python, node.env = self.python, self.path | self.environment
        start(nodes, self.nodes, *flags)

    def launch(self, *words: str, **options: Any) -> subprocess.Popen[bytes]:
        """Start the old Python with the old release."""
        environment = os.environ | self.path | self.environment
        return subprocess.Popen([self.python, *words], cwd=self.place, env=environment, **options)

    def run(self, *words: str) -> None:
        assert self.launch(*words).wait() == 0, words

    def save(self, *paths: Path) -> None:
        """Keep these files as they are now."""
        for path in paths:
            (shutil.copytree if path.is_dir() else shutil.copy)(path, self.saved / path.name)

    def kill_and_save(self, node: Node) -> None:
        kill(node)
        self.save(node.folder)

    def finish(
        self, node: Node, reads: Dialogue, writes: Iterable[Words], questions: Sequence[Words]
    ) -> None:
        """Check that the running node still has the data, record more writes, and store it all."""
        assert not (wrong := differences(node, reads)), wrong
        version = subprocess.check_output([self.python, "--version"], text=True).split()[1]
        written, later_reads = tell(node, writes), self.read(node, questions)
        expected = Expected(
            self.level, version, self.environment, self.groups, reads, written, later_reads
        )
        (self.saved / "expected.json").write_bytes(msgspec.json.encode(expected))
        self.save(self.place / "program.py")
        with tarfile.open(FOLDERS / f"{self.name}.tar.xz", "w:xz") as archive:
            for path in sorted(self.saved.iterdir()):
                archive.add(path, path.name, filter=anonymous)

    def read(self, node: Node, questions: Sequence[Words]) -> Dialogue:
        """Ask the questions, and then for every key with its type, deadline and value."""
        places = [[GROUP, str(group)] for group in range(self.groups)]
        if self.groups == 1 and self.level > 1:
            places = [["SELECT", "0"], ["SELECT", "3"]]
        found = [*questions]
        with connected(node) as connection:
            for place in places:
                connection.ask(*place)
                found += [place, ["KEYS", "*"]]
                for key in connection.ask("KEYS", "*"):
                    found += key_reads(connection, key)
        return tell(node, found)


def key_reads(connection: Connection, key: str) -> list[Words]:
    found = [["TYPE", key], ["PEXPIRETIME", key]]
    command, *rest = READS_BY_TYPE.get(connection.ask("TYPE", key), ["TLS"])
    # Redis' commands cannot read some values of handlers, so the programs have reads for those.
    if not isinstance(connection.ask(command, key, *rest), dict):
        found.append([command, key, *rest])
    return found


def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    return member.replace(uid=0, gid=0, uname="", gname="", deep=False)


def tell(node: Node, told: Iterable[Words]) -> Dialogue:
    """Send commands, of which none may fail."""
    with connected(node) as connection:
        dialogue = [(words, connection.ask(*words)) for words in told]
    failed = [(words, answer) for words, answer in dialogue if isinstance(answer, dict)]
    assert not failed, failed
    return dialogue


def snapshot(writer: Writer, *nodes: Node) -> None:
    for node in nodes:
        for group in range(writer.groups):
            tell(node, [[GROUP, str(group)], ["CHECKPOINT"]])
            folder = node.folder / f"group-{group}" if group else node.folder
            eventually(lambda folder=folder: [*folder.glob("raft_*.dat")], what=node.text)


class Shop:
    """The commands for `programs/shop.py`. `node` is any node that answers."""

    def __init__(self, writer: Writer, node: Node) -> None:
        self.writer = writer
        self.homes = dict.fromkeys(ROUNDS, 0)
        if writer.groups > 1:
            with connected(node) as connection:
                self._find_groups(connection)

    def _find_groups(self, connection: Connection) -> None:
        def ranges() -> list[Any]:
            found = connection.ask("CLUSTER", "SLOTS")
            sizes = {last - first for first, last, *_ in found}
            return found if len(found) == self.writer.groups and len(sizes) == 1 else []

        for first, last, (_, port, *_), *_ in eventually(ranges):
            for name in ROUNDS:
                if first <= connection.ask("CLUSTER", "KEYSLOT", name) <= last:
                    self.homes[name] = (port - connection.node.port) // 2
        assert len({*self.homes.values()}) == self.writer.groups

    def _round(self, name: str, keys: str, ungrouped: str, machines: str) -> list[Words]:
        def of(text: str) -> list[list[str]]:
            return commands.commands(text, self.writer.level, name, ROUNDS[name])

        found = [[GROUP, str(self.homes[name])], *of(keys), [GROUP, "0"], *of(machines)]
        return found + of(ungrouped) if self.writer.groups == 1 else found

    def fill(self, node: Node, name: str) -> None:
        tell(node, [[GROUP, str(self.homes[name])], *commands.large_values(name)])
        tell(node, self._round(name, commands.KEYS, commands.UNGROUPED, commands.MACHINES))

    def questions(self) -> list[Words]:
        texts = commands.KEY_READS, commands.UNGROUPED_READS, commands.MACHINE_READS
        return [words for name in ROUNDS for words in self._round(name, *texts)]

    def finish(self, node: Node, reads: Dialogue) -> None:
        texts = commands.LATER_KEYS, commands.LATER_UNGROUPED, commands.LATER_MACHINES
        writes = [words for name in ROUNDS for words in self._round(name, *texts)]
        self.writer.finish(node, reads, writes, self.questions())


def one_node(writer: Writer) -> None:
    """A snapshot, and a log after it."""
    (node,) = writer.begin("shop.py")
    shop = Shop(writer, node)
    shop.fill(node, "red")
    snapshot(writer, node)
    shop.fill(node, "blue")
    shop.fill(node, "green")
    reads = writer.read(node, shop.questions())
    writer.kill_and_save(node)
    writer.start(node)
    shop.finish(node, reads)


def groups(writer: Writer) -> None:
    writer.groups = 2
    writer.environment["STORED_GROUPS"] = "1"
    one_node(writer)


def three_nodes(writer: Writer) -> None:
    """Node 1 has entries that were never acknowledged, and node 3 lags.

    Node 2 has the last acknowledged entry, but its files do not say that this is committed.
    """
    first, second, third = writer.begin("shop.py", 3)
    shop = Shop(writer, first)

    def is_led_by_first() -> bool:
        if len(first.info()["raft_voters"].split(",")) == 3 and first.role() != "leader":
            with connected(first) as connection:
                connection.ask("RAFT", "TRANSFER", "1")
        return len(first.info()["raft_voters"].split(",")) == 3 and first.role() == "leader"

    eventually(is_led_by_first, what=first.text)
    shop.fill(first, "red")
    snapshot(writer, first, second, third)
    shop.fill(first, "blue")
    writer.kill_and_save(third)
    shop.fill(first, "green")
    reads = tell(first, shop.questions())  # FCALL is logged, so these come before the last write
    tell(first, [["SET", "last", "acknowledged"]])
    reads += writer.read(first, [])
    freeze(second)  # a leader that has lost its links would not even log the next writes

    def has_logged(key: str) -> bool:
        return any(key.encode() in log.read_bytes() for log in segments_in(first.folder))

    with connected(first) as connection:
        connection.send(*(["SET", f"{UNACKNOWLEDGED}{number}", 1] for number in range(3)))
        eventually(lambda: has_logged(f"{UNACKNOWLEDGED}2"), what=first.text)
        writer.kill_and_save(first)
    writer.kill_and_save(second)
    writer.start(first, second, third)
    shop.finish(first, reads)


def backup(writer: Writer) -> None:
    (node,) = writer.begin("shop.py")
    shop = Shop(writer, node)
    for name in ROUNDS:
        shop.fill(node, name)
    reads = writer.read(node, shop.questions())
    writer.run("-m", "pyraft_fast", "backup", node.addr, "backup")
    writer.save(writer.place / "backup")
    shop.finish(node, reads)


def archive(writer: Writer) -> None:
    """The archiver has the first round in its snapshot, and the others as entries."""
    (node,) = writer.begin("shop.py")
    shop, folder = Shop(writer, node), writer.place / "backup"

    def has(text: bytes) -> bool:
        return any(text in path.read_bytes() for path in folder.glob("*") if path.suffix != ".tmp")

    shop.fill(node, "red")
    with writer.launch("-m", "pyraft_fast", "backup", node.addr, "backup/", "--follow") as archiver:
        try:
            eventually(lambda: has(b"{red}text"))
            shop.fill(node, "blue")
            shop.fill(node, "green")
            tell(node, [["SET", "last", "archived"]])
            eventually(lambda: has(b"archived"))
        finally:
            archiver.kill()
    writer.save(folder)
    shop.finish(node, writer.read(node, shop.questions()))


def migration(writer: Writer) -> None:
    """The node is killed while it converts a table. The answers are from after its restart."""
    (node,), count, step = writer.begin("seats.py"), 60_000, 2000
    tell(node, [["seats.fill", str(first), str(step)] for first in range(0, count, step)])
    assert node.stop() == 0
    writer.environment["SECOND"] = "1"
    writer.start(node)
    with connected(node) as connection:
        eventually(lambda: "converting" in str(connection.ask("RAFT.VERSIONS")), poll_seconds=0.001)
        sizes = set()

        def has_grown_twice() -> bool:
            sizes.add(b"".join(log.read_bytes() for log in segments_in(node.folder)))
            return len(sizes) > 2

        eventually(has_grown_twice, poll_seconds=0.001)
        assert "converting" in str(connection.ask("RAFT.VERSIONS"))
        writer.kill_and_save(node)
    writer.start(node)
    questions = [["seats.summary"]]
    writer.finish(node, writer.read(node, questions), [["seats.raise_price", "7", "1"]], questions)


def deadlines(writer: Writer) -> None:
    """More keys expire together than one entry removes, while handlers note which are left."""
    (node,), rng, keys = writer.begin("witness.py"), random.Random(1), 6000
    with connected(node) as connection:
        for _ in range(3):
            date_ms, batch = int(time.time() * 1000) + 1500, []
            for _ in range(keys):
                key, other = (
                    rng.choice(["a", "\xc3\xa9"]) + str(rng.randrange(keys)) for _ in "12"
                )
                ms = rng.choice([1, 300, 1500])
                choices = [
                    *[("set", key, 1, "pxat", date_ms)] * 5,
                    ("set", key, 1, "px", ms),
                    ("pexpire", key, ms),
                    ("persist", key),
                    ("unlink", key),
                    ("rename", key, other),
                    ("visit", key, ms / 1000),
                ]
                batch.append(rng.choice(choices))
            connection.send(*batch)
            for _ in batch:
                connection.receive()

        def have_all_expired() -> bool:
            connection.ask("census")
            return "expires=0," in connection.ask("INFO", "keyspace")

        eventually(have_all_expired, poll_seconds=0.005)
    finish_witness(writer, node)


# Level 10 changes the result of each of these.
STATEMENTS: Final = (
    "node.data.update(bank=dict.fromkeys(range(99), 1), ticket={'events': [0] * 100})",
    "bank = node.data['bank']; bank.update(dict.fromkeys(bank, Decimal(1)))",
    "node.data['ticket']['events'].append(date.min)",
    "node.call('copy', 'ticket', 'twin', 'replace')",
    "node.call('restore', 'twin', 0, node.call('dump', 'ticket'), 'replace')",
    "node.data['ticket']['events'].pop()",
    "node.data['n'] = 1; node.call('incr', 'n')",
    "return node.set_ttl('none', node.now() + 999), node.random.random()",
    "node.set_ttl('n', node.now()); node.check_ttl('n'); return node.data['n']",
    "node.call('tmk', 'tree'); node.call('hset', 'tree', 'a', 1)",
    "node.call('tset', 'ticket', 'a', 1)",
    "for item in node.data['long']: node.data['long'].pop()",
)


def handlers(writer: Writer) -> None:
    """Generated handlers, whose replay must repeat even the mistakes of their release."""
    (node,), rng = writer.begin("witness.py"), random.Random(1)
    sources = [draw_handler(rng) for _ in range(300)]
    with connected(node) as connection:
        connection.ask("rpush", "long", *range(10_100))
        for source in [*sources, *(f"{HEAD}    {line}" for line in STATEMENTS)]:
            for words in [*draw_commands(rng, connection.ask("KEYS", "*")), ("run", source)]:
                connection.ask(*(str(word).encode().decode("latin-1") for word in words))
        if writer.level == 9:
            assert "('bank', {98: 1})" in connection.ask("contents"), "0.9 deletes these accounts"
    finish_witness(writer, node)


def finish_witness(writer: Writer, node: Node) -> None:
    reads = writer.read(node, [["contents"]])
    writer.kill_and_save(node)
    assert not any(node.folder.glob("raft_*.dat")), "a snapshot would spare the replay"
    writer.start(node)
    writer.finish(node, reads, [["SET", "later", "1"]], [])


def values(writer: Writer) -> None:
    """The values that release 0.8 left to pydantic, in a snapshot, in the log and in timers."""
    source = git("show", f"{COMMITS[11]}:tests/unit/machines/specimens.py")
    (node,) = writer.begin(source)
    tell(node, [["specimens.waiting"]])
    writer.run("program.py", "call", node.addr, "red")
    snapshot(writer, node)
    writer.run("program.py", "call", node.addr, "blue", "red")
    listed = "from program import SPECIMENS; print(*SPECIMENS)"
    names = writer.launch("-c", listed, stdout=subprocess.PIPE, text=True).communicate()[0].split()
    questions = [[f"specimens.get_{name}", key] for name in names for key in ("red", "blue")]
    reads = writer.read(node, questions)
    writer.kill_and_save(node)
    writer.start(node)
    writes = [["specimens.check"], ["specimens.ring"], [UNTIL, "0", "specimens.waiting"]]
    writer.finish(node, reads, [*writes, ["specimens.check"]], questions)


def aliases(writer: Writer) -> None:
    """The types that release 0.11 stores in its own way, in a snapshot and in the log."""
    (node,) = writer.begin("aliases.py")

    def fill(name: str, *caller: str) -> list[Words]:
        calls = [["add", name, "abcd"], ["edit", name], ["note", name]]
        return [[*caller, *call] if caller else [f"venue.{call[0]}", *call[1:]] for call in calls]

    tell(node, fill("ann"))
    snapshot(writer, node)
    tell(node, [*fill("bob"), *fill("cy", "everywhere")])
    questions = [["venue.rest"], *(["venue.show", name] for name in ("ann", "bob", "cy", "di"))]
    reads = writer.read(node, questions)
    writer.kill_and_save(node)
    writer.start(node)
    writer.finish(node, reads, fill("di", "everywhere"), questions)


def converted_values(writer: Writer) -> None:
    cases = [*map(conversions.case, range(3000))]
    found = conversions.converted(cases, writer.python, writer.path)
    assert found.count("refused") < len(cases) / 100
    text = json.dumps([*zip(cases, found, strict=True)])
    (FOLDERS / f"{writer.name}.json.xz").write_bytes(lzma.compress(text.encode()))


# The levels for which each kind of folder is stored
KINDS: Final[dict[str, tuple[Callable[[Writer], None], Iterable[int]]]] = {
    "node": (one_node, COMMITS),
    "three": (three_nodes, [3, 5, 10, 12]),
    "groups": (groups, [8, 11, 12]),
    "migration": (migration, [4, 7, 12]),
    "backup": (backup, [2, 6, 11, 12]),
    "archive": (archive, [5, 10, 12]),
    "deadlines": (deadlines, [8]),
    "handlers": (handlers, [9, 12]),
    "values": (values, [8]),
    "aliases": (aliases, [11]),
    "conversions": (converted_values, [5]),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--python", default=sys.executable, help="runs the releases")
    parser.add_argument("--builds", type=Path, required=True, help="keeps their builds")
    parser.add_argument("names", nargs="*", help="such as node-05 (default: all missing ones)")
    options = parser.parse_args()
    builds = options.builds.absolute()
    python = environment_in(builds, options.python)

    known = [f"{kind}-{level:02}" for kind, (_, levels) in KINDS.items() for level in levels]
    for name in options.names or [name for name in known if not any(FOLDERS.glob(f"{name}.*"))]:
        kind, level = name.split("-")
        release = built(int(level), builds, python)
        with tempfile.TemporaryDirectory(prefix="stored-") as place:
            writer = Writer(name, int(level), python, release, Path(place))
            try:
                KINDS[kind][0](writer)
            finally:
                for node in writer.nodes:
                    kill(node)
        print(f"wrote {name}")


if __name__ == "__main__":
    main()
