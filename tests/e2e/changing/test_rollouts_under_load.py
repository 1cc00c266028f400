"""Rolling upgrades and downgrades under load stop no node and change no acknowledged write."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, cluster, eventually
from tests.e2e.writer import Writer

FIRST = """
from pyraft_fast import raft

RATE = 100


def add(node, words):
    node.data[words[1]] = str(int(node.data.get(words[1], "0")) + 1)
    return int(node.data[words[1]])


def price(node, words):
    node.data[words[1]] = str(int(words[2]) * RATE // 100)
    return node.data[words[1]]


def stamp(node, words):
    node.data[words[1]] = "first"
    return node.data[words[1]]


def leave(node, words):
    node.data[words[1]] = "left"
    return 1


node = raft.make_default_node()
node.worker.handler["add"] = [add, "we", 1, 1]
node.worker.handler["price"] = [price, "we", 2, 2]
node.worker.handler["stamp"] = [stamp, "we", 1, 1]
node.worker.handler["leave"] = [leave, "we", 1, 1]
raise SystemExit(node.run())
"""

# `price` changes silently, `stamp` declares its change, `leave` is gone, and `offer` is new.
SECOND = (
    FIRST.replace("RATE = 100", "RATE = 120")
    .replace("def stamp", "def stamp_1")
    .replace(
        "def leave",
        """@raft.version(2, earlier={1: stamp_1})
def stamp(node, words):
    node.data[words[1]] = "second"
    return node.data[words[1]]


def leave""",
    )
    .replace('handler["leave"]', 'handler["offer"]')
)


@pytest.fixture
def programs(tmp_path: Path) -> dict[str, Path]:
    found = {}
    for name, text in (("first", FIRST), ("second", SECOND)):
        found[name] = tmp_path / f"{name}.py"
        found[name].write_text(text)
    return found


@pytest.fixture
def three(tmp_path: Path, programs: dict[str, Path]) -> Iterator[Cluster]:
    with cluster(tmp_path, 3, *PATIENT, program=[str(programs["first"])]) as made:
        yield made


def restart(node: Node, program: Path) -> None:
    """Stop a node cleanly, and restart it with another program."""
    assert node.stop() == 0
    node.program = [str(program)]
    node.start()
    eventually(lambda: node.info()["raft_role"] in ("leader", "follower"), what=node.text)
    with node.client() as client:
        eventually(lambda: client.execute_command("add", "other"), what=node.text)


def test_a_program_is_upgraded_node_by_node_and_halfway_back(
    three: Cluster, programs: dict[str, Path]
) -> None:
    first, second, third = nodes = three.nodes
    writer = Writer(nodes, "add sum", "price price:# 100", "stamp stamp:#", "leave leave:#")
    try:
        writer.wait_for("price", 1)  # the log must hold a command of the handler that changes
        restart(second, programs["second"])
        assert "handler 'price' has changed since the log was written" in second.text()
        restart(first, programs["second"])
        eventually(lambda: writer.refusals("price"), what=three.tails)
        with (
            third.client() as client,
            pytest.raises(redis.ResponseError, match=r"not executed: nodes? .*3"),
        ):
            client.execute_command("offer", "tea")
        restart(first, programs["first"])  # roll back
        restart(first, programs["second"])
        restart(third, programs["second"])
        with third.client() as client:
            assert eventually(lambda: client.execute_command("offer", "tea")) == 1
            assert client.execute_command("price", "tea", 100) == "120"
            assert eventually(lambda: client.execute_command("stamp", "tea") == "second")
    finally:
        writer.stop()
    assert three.running() == nodes
    prices = {key: answer for key, answer in writer.answers.items() if key.startswith("price")}
    for node in nodes:
        with node.client() as client:
            assert dict(zip(prices, client.mget(prices), strict=True)) == prices
            assert 0 <= int(client.get("sum")) - writer.done["add"] <= writer.unknown["add"]
        assert node.info()["raft_digests_differing"] == ""
    for name in ("add", "stamp"):  # the version that all nodes have kept working
        assert not writer.refusals(name)


def test_a_node_alone_says_what_its_changed_program_lacks_and_may_go_on_anyway(
    nodes: Callable[..., Node], programs: dict[str, Path]
) -> None:
    node = nodes("1", program=[str(programs["first"])]).start()
    with node.client() as client:
        eventually(lambda: client.execute_command("price", "tea", 100) == "100", what=node.text)
    node.kill()
    node.program = [str(programs["second"])]
    assert node.start().process.wait(WAIT_SECONDS) == 1
    assert "needs handler 'price' as it was then" in node.text()
    assert "--accept-changes" in node.text()
    node.start("--accept-changes")
    with node.client() as client:
        assert eventually(lambda: client.get("tea"), what=node.text) == "120"
    node.kill()
    node.flags = []
    node.start()
    with node.client() as client:
        assert eventually(lambda: client.get("tea"), what=node.text) == "120"
    # After a clean stop, none of it has to be replayed.
    assert node.stop() == 0
    node.program = [str(programs["first"])]
    node.flags = []
    node.start()
    with node.client() as client:
        assert eventually(lambda: client.get("tea"), what=node.text) == "120"
