"""The change feed is the same on three real nodes, even when one of them is killed."""

import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.e2e.cluster import Cluster, Node, cluster, eventually

PROGRAM = """
import json, os, threading
from pyraft_fast import Machine, raft, write
from pyraft_fast.machines._values.table import Table

class Stock(Machine):
    amounts: Table[str, int]
    writes: int = 0

    @write
    def put(self, item: str, amount: int, seconds: float = 0) -> None:
        self.amounts.set(item, amount, keep_expiry=False)
        if seconds:
            self.amounts.expire(item, seconds)
        self.writes += 1

    @write
    def take(self, item: str) -> int | None:
        return self.amounts.pop(item, None)

node = raft.make_default_node(machines=[Stock])
path = f"{node.settings.folder}.feed"
lines = open(path).read().splitlines() if os.path.exists(path) else []
since = json.loads(lines[-1])[0] if lines else None

def follow():
    with open(path, "a") as file:
        for change in changes:
            file.write(json.dumps([str(change.position), *change[1:4]]) + "\\n")
            file.flush()

changes = node.changes(Stock, since=since)    # before the start: what the log repeats counts, too
thread = threading.Thread(target=follow)
thread.start()
status = node.run()
thread.join()                                 # it ends with the node
raise SystemExit(status)
"""


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "program.py").write_text(PROGRAM)
    with cluster(tmp_path, 3, program=[str(tmp_path / "program.py")]) as made:
        yield made


def feed(node: Node) -> list[list[Any]]:
    """The feed that a node's program has written."""
    path = node.folder.with_name(node.folder.name + ".feed")
    return [json.loads(line) for line in path.read_text().splitlines()]


def place(position: str) -> tuple[int, int]:
    _, entry, number = position.split("-")
    return int(entry), int(number)


def write(three: Cluster, rng: random.Random, count: int) -> None:
    for _ in range(count):
        words: list[Any] = ["STOCK.PUT", rng.choice("abcdef"), rng.randrange(100)]
        if rng.random() < 0.3:
            words.append(rng.choice([0.01, 0.05]))
        elif rng.random() < 0.2:
            words = ["STOCK.TAKE", words[1]]
        with rng.choice(three.running()).client() as client:
            try:
                client.execute_command(*words)
            except redis.RedisError:  # the leader may be the one that died
                continue


def settled(three: Cluster, amount: int) -> bool:
    """Whether every feed has the last write, which sets an item and then increments a counter.

    A node that got its data from other nodes may report that write as part of the whole state.
    """
    for node in three.nodes:
        *_, (_, *before), (_, field, _, value) = feed(node)
        is_told = field == "writes" and before == ["amounts", "last", amount]
        if not (is_told or (field is None and value["amounts"].get("last") == amount)):
            return False
    return True


def test_all_nodes_report_the_same_changes_across_restarts(three: Cluster) -> None:
    """The nodes are each other's oracle. Their feeds must be equal from the latest of their
    starting points on, and each must be in order."""
    rng = random.Random(1)
    for node in three.nodes * 2:
        write(three, rng, 60)
        node.kill()
        write(three, rng, 30)
        node.start()
        three.wait_ready()
    with three.nodes[0].client() as client:
        client.execute_command("STOCK.PUT", "last", 1)
    eventually(lambda: settled(three, 1), what=three.tails)
    feeds = [feed(node) for node in three.nodes]
    first = max(place(lines[0][0]) for lines in feeds)
    common = [[line for line in lines if place(line[0]) > first] for lines in feeds]
    assert len(common[0]) > 300
    assert common[0] == common[1] == common[2]
    for lines in feeds:
        assert [line[1] for line in lines].count(None) == 1, "the whole state once, at the start"
        assert sorted(lines, key=lambda line: place(line[0])) == lines


def test_a_node_that_catches_up_reports_the_whole_state_to_its_readers(three: Cluster) -> None:
    """The nodes that stayed up are the oracle: each node's feed must add up to the same state."""
    rng = random.Random(2)
    write(three, rng, 20)
    node = three.follower()
    assert node.stop() == 0
    others = three.running()
    write(three, rng, 200)
    node.start()
    three.wait_ready()
    with others[0].client() as client:
        client.execute_command("STOCK.PUT", "last", 7)
    eventually(lambda: settled(three, 7), what=three.tails)
    states = []
    for one in three.nodes:
        state: dict[str, Any] = {}
        for _, field, key, value in feed(one):
            if field is None:
                state = value["amounts"]
            elif key is not None:
                state[key] = value
        states.append({key: value for key, value in state.items() if value is not None})
    assert states[0] == states[1] == states[2]
    assert states[0]["last"] == 7
