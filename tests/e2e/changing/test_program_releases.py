"""Upgrades and downgrades between releases of one program, on real nodes."""

import random
import re
import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import field, make_dataclass
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import pytest
import redis

from pyraft_fast import RaftNode, read, write
from pyraft_fast.client import Client
from pyraft_fast.errors import RaftException
from tests.e2e.cluster import ROOT, Node, cluster, eventually, free_port, moment
from tests.e2e.commands import ask, refusal
from tests.support.samples import IS_LONG, THINK_SECONDS, sample
from tests.unit.machines.bench import machine
from tests.unit.machines.seats import EURO, RELEASES, First, Renamed, Seat, Second, Third

ITEMS = 2500  # too many for one log entry
REASONS = re.compile(
    r"has version \d|read-only while|nodes? [\d, ]+ do(es)? not have it|not reported|"
    r"is stopping|leader|majority|start",
    re.IGNORECASE,
)


def program(folder: Path, kind: type) -> list[str]:
    path = folder / f"{kind.__name__.lower()}.py"
    if not path.exists():
        path.write_text(
            f"import sys, time\nsys.path.append({str(ROOT)!r})\n"
            "from pyraft_fast import raft\nfrom tests.unit.machines import seats\n"
            "from tests.support.pauses import Pauses\n"
            f"node = raft.make_default_node(machines=[seats.{kind.__name__}])\n"
            "node.worker.handler['cpu'] = [lambda node, words: time.thread_time(), 'a', 0, 0]\n"
            "node.worker.handler['pause'] = [Pauses().longest, 'a', 0, 0]\n"
            "raise SystemExit(node.run())\n"
        )
    return [str(path)]


def deploy(node: Node, kind: type, kills: bool = False) -> None:
    node.kill() if kills else node.stop()
    node.program = program(node.folder.parent, kind)
    node.start()


def status(node: Node) -> dict[str, Any]:
    return ask(node, "RAFT.VERSIONS")["machines"]["seats"]


def command(*words: str) -> tuple[int, str]:
    done = subprocess.run(
        [sys.executable, "-m", "pyraft_fast", *words], capture_output=True, text=True, check=False
    )
    return done.returncode, done.stdout + done.stderr


class ReleaseCallers:
    """Callers of all three releases add one euro at a time, each in its own unit."""

    def __init__(self, nodes: list[Node], seed: int) -> None:
        self.nodes = nodes
        self.rng = random.Random(seed)
        self.added: Counter[int] = Counter()  # by seat
        self.uncertain: Counter[int] = Counter()
        self.versions: list[int] = []  # of the acknowledged calls
        self.refusals: set[str] = set()
        self.over = threading.Event()

    def run(self) -> None:
        while not self.over.wait(THINK_SECONDS):
            seat, version = self.rng.randrange(2 * ITEMS), self.rng.choice([*RELEASES])
            try:
                ask(self.rng.choice(self.nodes), f"seats.add@{version}", f"s{seat}", EURO[version])
            except redis.BusyLoadingError:
                continue  # the node is catching up, and the call did not run
            except redis.ResponseError as error:
                if str(error).startswith("UNCERTAIN"):
                    self.uncertain[seat] += 1
                else:
                    self.refusals.add(str(error))
            except redis.RedisError as error:
                self.uncertain[seat] += "connecting to" not in str(error)
            else:
                self.added[seat] += 1
                self.versions.append(version)

    @contextmanager
    def running(self) -> Iterator[None]:
        thread = threading.Thread(target=self.run)
        thread.start()
        try:
            yield
        finally:
            self.over.set()
            thread.join()


@pytest.mark.parametrize("seed", sample(1, range(8)))
def test_three_releases_in_any_order_lose_nothing(tmp_path: Path, seed: int) -> None:
    """The callers count their additions. Each seat must hold all that were acknowledged, and at
    most the uncertain ones besides."""
    rng = random.Random(seed)
    with cluster(tmp_path, 3, "--digests", "all", program=program(tmp_path, First)) as made:
        eventually(lambda: not refusal(made.leader(), "seats.fill", 0, ITEMS))
        load = ReleaseCallers(made.nodes, seed)
        with load.running():
            eventually(lambda: load.versions, what=made.tails)
            for goal in (2, 3):
                detours = range(4 if IS_LONG else 1)
                moves = [(rng.choice(made.nodes), rng.choice([*RELEASES])) for _ in detours]
                moves += [(node, rng.randint(goal, 3)) for node in rng.sample(made.nodes, 3)]
                for node, version in moves:
                    deploy(node, RELEASES[version], kills=rng.random() < 0.5)
                    eventually(node.info, what=made.tails)
                    moment(rng)
                victims = rng.sample(made.nodes, rng.choice((1, 3)))  # all three: a power cut
                for node in victims:
                    node.kill()
                for node in victims:
                    node.start()
                if goal == 2 and eventually(lambda: status(made.leader()))["version"] == 3:
                    continue
                eventually(lambda goal=goal: load.versions[-1] >= goal, what=made.tails)
        assert load.versions == sorted(load.versions), "an old release wrote after a new one"
        assert [text for text in load.refusals if not REASONS.search(text)] == []
        ids = [f"s{seat}" for seat in range(2 * ITEMS)]
        for node in made.nodes:
            found = eventually(lambda node=node: ask(node, "seats.cents", *ids), what=made.tails)
            for seat, cents in enumerate(found):
                least = (seat if seat < ITEMS else 0) + load.added[seat]
                assert least <= cents / 100 <= least + load.uncertain[seat], seat


def test_an_operator_sees_what_would_happen_and_can_go_back(tmp_path: Path) -> None:
    with cluster(tmp_path, 1, program=program(tmp_path, First)) as made:
        (node,) = made.nodes
        ask(node, "seats.fill", 0, ITEMS)
        code, text = command("versions", node.addr, "--program", *program(tmp_path, Third))
        assert code == 0, text
        assert "seats: version 1, 2,500 items\n  node 1 can run 1\n" in text
        first_step, second_step = " ".join(text.split()).split("seats: version 2 -> 3")
        assert "seats moved to places" in first_step and "fill() removed" in first_step
        assert "COST: seats is read-only while `migrate` runs" in second_step
        code, text = command("versions", node.addr, "--program", *program(tmp_path, Renamed))
        assert code == 1
        assert re.search(r"REFUSED: .*seats\[\].owner is stored, but no longer declared", text)

        ask(node, "seats.add", "odd", -1)
        deploy(node, Second, kills=True)
        assert "seats.seats['odd']: ValueError" in eventually(lambda: status(node)["problem"])
        assert "its migration failed" in refusal(node, "seats.add@2", "odd", 200)
        ask(node, "seats.add@1", "odd", 2)  # the old version still serves, and repairs the item
        eventually(lambda: status(node)["version"] == 2, what=made.tails)
        with Client(node.addr) as client:
            assert client[Second].dearest() == [Seat(100 * (ITEMS - 1), "ann")]
            assert client[First].cents("odd") == [100]
            with pytest.raises(RaftException, match="seats has version 2; upgrade the caller"):
                client[First].add("odd", 1)

        backup = status(node)["backup"].partition(" on node")[0]
        node.stop()
        back = Node("1", tmp_path / "back", program=program(tmp_path, First))
        made.nodes.append(back)
        assert command("restore", backup, "-i", "1", "--dir", str(back.folder))[0] == 0
        back.start()
        eventually(lambda: not refusal(back, "seats.add@1", "odd", 1), what=back.text)
        assert ask(back, "seats.cents", "odd", "s7") == [200, 700]


def test_a_program_is_served_at_once_or_told_why_not(tmp_path: Path) -> None:
    addr = f"127.0.0.1:{free_port()}"

    @contextmanager
    def running(kind: Any) -> Iterator[Any]:
        with RaftNode("1", addr, folder=tmp_path, machines=[kind]) as node:
            yield node.sync[kind]

    def refused(kind: Any, reason: str) -> None:
        with running(kind) as seats:
            for call in (lambda: seats.cents("a"), lambda: seats.add("a", 1)):
                with pytest.raises(RaftException, match=reason):
                    call()

    with running(First) as seats:
        seats.add("a", 9)
    refused(Renamed, r"seats\[\].owner is stored, but no longer declared")
    with running(Second) as seats:
        assert seats.dearest() == [Seat(900)]  # nothing is written, and the migration is kept
    refused(First, "seats has version 2; this program knows 1")
    with running(Third) as seats:
        seats.add("a", 1)
        assert seats.cents("a") == [1000]


def test_a_pinned_name_needs_the_permission_of_its_command(tmp_path: Path) -> None:
    with cluster(tmp_path, 1, program=program(tmp_path, First)) as made:
        (node,) = made.nodes
        ask(node, "ACL", "SETUSER", "ann", "on", ">pw", "~*", "+@all", "-seats.add")
        with node.client(username="ann", password="pw") as client:
            assert client.execute_command("SEATS.CENTS@1", "a") == [0]
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.execute_command("seats.add@1", "a", 1)
        with node.client() as client, client.pipeline() as pipe:
            pipe.watch("key")
            pipe.multi()
            pipe.execute_command("seats.add@1", "a", 1).execute_command("seats.cents@1", "a")
            assert pipe.execute() == [None, [100]]
        for name in ("seats.add@0", "seats.add@x", "raft.clock@1"):
            assert "unknown command" in refusal(node, name)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_migrating_a_million_items_causes_no_long_pause(tmp_path: Path) -> None:
    """Compares CPU times of the serving thread, so that a slow machine does not count.

    The longest pauses include thousands of page faults, whose cost varies on a virtual machine. So
    we take the best of three runs. A step that walks all items would show in each of them.
    """
    shares = (pause_share_of_migrations(tmp_path / str(run)) for run in range(3))
    assert any(share < 1 / 30 for share in shares)  # 0.1 s where writing the items takes 3 s


def pause_share_of_migrations(folder: Path) -> float:
    """Return the longest pause in two migrations, divided by the time to write their items."""
    folder.mkdir()
    with cluster(folder, 1, program=program(folder, First)) as made:
        (node,) = made.nodes
        began = float(ask(node, "cpu"))
        for start in range(0, 1_000_000, 10_000):
            ask(node, "seats.fill", start, start + 10_000)
        fill_seconds = float(ask(node, "cpu")) - began
        print(f"writing the items took {fill_seconds:.1f} s")
        pauses = []
        for version in (2, 3):
            deploy(node, RELEASES[version])
            eventually(lambda: ask(node, "seats.cents", "s7"))
            pauses.append(longest_pause(node, version))
        return max(pauses) / fill_seconds


def longest_pause(node: Node, version: int) -> float:
    """Poll until a migration is done. Returns the node's longest pause, in CPU seconds."""
    began = time.monotonic()
    ask(node, "pause")

    def is_done() -> bool:
        seats = client.execute_command("RAFT.VERSIONS")["machines"]["seats"]
        return seats["version"] == version and not seats["migration"]

    with node.client(protocol=3) as client:
        eventually(is_done, 400, poll_seconds=0.005)
        assert client.execute_command("seats.cents", "s7", "s999999") == [700, 99_999_900]
    pause = float(ask(node, "pause"))
    print(f"version {version}: {time.monotonic() - began:.1f} s, longest pause {pause:.3f} s")
    return pause


def tagged(version: int, *fields: Any, earlier: Any = ()) -> Any:
    """A release of a machine whose items have these fields."""
    item = make_dataclass("Item", [("name", str), *fields])

    def add(self: Any, key: str, item: Any) -> None:
        self.items[key] = item

    def every(self: Any) -> Any:
        return self.items

    add.__annotations__["item"] = item
    every.__annotations__["return"] = dict[str, item]
    body = {"add": write(add), "every": read(every)}
    return machine({"items": dict[str, item]}, body, version=version, earlier=earlier)


def test_generated_defaults_are_made_once_on_every_path(tmp_path: Path) -> None:
    port, first = free_port(), tagged(1)
    second = tagged(2, ("id", UUID, field(default_factory=uuid4)), earlier=[first])

    def running(kind: Any) -> RaftNode:
        return RaftNode("1", f"127.0.0.1:{port}", folder=tmp_path, machines=[kind])

    with running(first) as node:
        node.sync[first].add("old", {"name": "pen"})
    with running(second) as node, redis.Redis(port=port) as client:
        json = '{"name": "ink"}'
        client.execute_command("m.add", "plain", json)
        until_ms = client.execute_command("raft.clock") + 60_000
        client.execute_command("raft.once", "s", 1, until_ms, "m.add", "once", json)
        with client.pipeline() as pipeline:
            pipeline.watch("key")
            pipeline.multi()
            pipeline.execute_command("m.add", "multi", json).execute()
        items = node.sync[second].every()
        assert len({one.id for one in items.values()}) == 4
        shutil.copytree(tmp_path, crashed := tmp_path.with_name(f"{tmp_path.name}-crashed"))
    with RaftNode("1", f"127.0.0.1:{port}", folder=crashed, machines=[second]) as node:
        assert node.sync[second].every() == items
