"""The divergence guard on real nodes: handlers that are not deterministic, and ones that are."""

import re
import shutil
import time
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import WAIT_SECONDS, Cluster, Node, end_of, eventually
from tests.support.samples import sample
from tests.unit.commands.random_commands import FAMILIES, Dealer

HANDLERS = ("stamp", "pick", "first")  # each gives a different result on every node
PROGRAM = """
import os
import time

from pyraft_fast import raft
from pyraft_fast._server.digests import monitor

monitor.HALT_SECONDS = 1.5  # naming the handler takes an answer from another node, which may stall


def do_stamp(node, words):
    node.data[words[1]] = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
    return True


def do_pick(node, words):
    node.data.setdefault("picked", []).append(os.getpid())
    return True


def do_first(node, words):
    node.data["first"] = next(iter({f"name{number}" for number in range(100)}))
    return True


def do_version(node, words):
    node.data[words[1]] = os.environ["HANDLER_VERSION"]
    return True


def do_sound(node, words):
    drawn = {"now": node.now(), "dice": node.random.random()}
    node.data["sound"] = drawn
    return [node.nid, time.monotonic()]  # an answer may differ; data may not


node = raft.make_default_node()
for name in ("stamp", "pick", "first", "version", "sound"):
    node.worker.handler[name] = [globals()["do_" + name], "we", 0, 1]
node.start()
node.join()
raise SystemExit(node.exit_status)
"""

STOP = ("--on-divergence", "stop")
Made = Callable[..., Cluster]


@pytest.fixture
def made(tmp_path: Path) -> Iterator[Made]:
    """A factory that starts three nodes with custom handlers."""
    clusters: list[Cluster] = []

    def make(*flags: str, versions: str = "111") -> Cluster:
        path = tmp_path / "my_node.py"
        path.write_text(PROGRAM)
        cluster = Cluster(tmp_path, 3, program=[str(path)])
        clusters.append(cluster)
        for node, version in zip(cluster.nodes, versions, strict=True):
            node.env = {"HANDLER_VERSION": version, "PYTHONHASHSEED": node.nid}
        return cluster.start(*flags)

    yield make
    for cluster in clusters:
        cluster.cleanup()


def press(node: Node, *commands: list[str], most: int = 400) -> int:
    """Send the commands in a cycle until the node stops serving. Returns how many it served.

    With two commands, the first is sent twice per cycle. Only every 16th entry is digested, and an
    odd cycle length lets both commands take that place.
    """
    client = node.client()
    if len(commands) == 2:
        commands = (commands[0], *commands)
    for number in range(most):
        try:
            client.execute_command(*commands[number % len(commands)])
        except redis.RedisError, OSError:
            return number
    return most


@pytest.mark.parametrize(
    ("mode", "handler"),
    sample(2, [("sampled", "stamp"), ("all", "pick"), *product(("sampled", "all"), HANDLERS)]),
)
def test_a_handler_that_is_not_deterministic_is_caught(made: Made, mode: str, handler: str) -> None:
    cluster = made("--digests", mode, *STOP)
    press(cluster.leader(), ["set", "key", "value"], [handler, "key"])
    ended = [node for node in cluster.nodes if node.process and node.process.poll() is not None]
    eventually(lambda: len(cluster.running()) < 2, what=cluster.tails)
    ended = [node for node in cluster.nodes if node.process and node.process.poll() is not None]
    for node in ended:
        said = end_of(node)
        assert re.search(rf"in entry \d+, '{handler}' had a different result", said), said
        assert "Keep this node's files" in said


@pytest.mark.parametrize("mode", sample(1, ["sampled", "all"]))
def test_the_one_node_with_another_handler_stops_alone(made: Made, mode: str) -> None:
    cluster = made("--digests", mode, *STOP, versions="112")
    odd = cluster.nodes[2]
    others = cluster.nodes[:2]
    steady = cluster.nodes[0]
    stop = time.monotonic() + WAIT_SECONDS
    while odd.process and odd.process.poll() is None and time.monotonic() < stop:
        press(steady, ["sound"], ["version", "key"], most=20)
    said = end_of(odd)
    assert "'version' had" in said and "those of nodes 1, 2" in said, said
    eventually(lambda: press(cluster.leader(), ["sound"], most=20) == 20, what=cluster.tails)
    assert all(node in cluster.running() for node in others)
    warning = re.compile(r"node 3 has differed from this node since entry \d+")
    eventually(lambda: all(warning.search(node.text()) for node in others), what=cluster.tails)


def deal(cluster: Cluster, seed: int, turns: int) -> None:
    """Send random commands for every data type through any node. Some are meant to fail."""
    dealer = Dealer(seed)
    clients = [node.client(decode_responses=False) for node in cluster.running()]
    for turn in range(turns):
        command = dealer.rng.choice(FAMILIES)(dealer) if turn % 20 else ["sound"]
        client = dealer.rng.choice(clients)
        try:
            client.execute_command(*(str(w).encode("utf-8", "surrogateescape") for w in command))
        except redis.ResponseError as error:
            assert "UNCERTAIN" not in str(error)


def agree(cluster: Cluster) -> None:
    """Wait until every voter knows that all digests agree up to the last entry."""

    def agreed() -> bool:
        found = [node.info() for node in cluster.running()]
        ends = {info["raft_applied_index"] for info in found}
        return len(ends) == 1 and all(i["raft_digests_agreed_by_all"] in ends for i in found)

    eventually(agreed, what=cluster.tails)


@pytest.mark.parametrize("mode", sample(1, ["all", "sampled"]))
def test_deterministic_handlers_are_never_accused(made: Made, mode: str) -> None:
    """This holds across a restart, a lost folder and its snapshot, and a rolling restart."""
    cluster = made("--digests", mode, "--log-max", "150")
    deal(cluster, 1, 500)
    agree(cluster)
    follower = cluster.follower()
    follower.stop()
    deal(cluster, 2, 200)
    follower.start()
    cluster.wait_ready()
    deal(cluster, 3, 200)
    agree(cluster)
    follower.stop()
    shutil.rmtree(follower.folder)
    follower.folder.mkdir()
    deal(cluster, 4, 300)
    follower.start()
    cluster.wait_ready()
    agree(cluster)
    for number, node in enumerate(cluster.nodes):
        node.stop()
        node.start()
        cluster.wait_ready()
        deal(cluster, 5 + number, 100)
    agree(cluster)
    assert len(cluster.running()) == 3
    for node in cluster.nodes:
        assert not re.search(r"other data|data differ|Traceback", node.text()), cluster.tails()


@pytest.mark.long
def test_modes_are_changed_by_a_rolling_restart(made: Made) -> None:
    cluster = made("--digests", "off", "--log-max", "100")
    deal(cluster, 1, 250)
    for mode in ("sampled", "all"):
        for node in cluster.nodes:
            node.stop()
            node.start(*(mode if flag in ("off", "sampled") else flag for flag in node.flags))
            cluster.wait_ready()
            deal(cluster, 2, 60)
        agree(cluster)
    assert len(cluster.running()) == 3
    for node in cluster.nodes:
        assert not re.search(r"other data|data differ|Traceback", node.text()), cluster.tails()


def test_a_wrong_node_stays_down_until_its_files_are_replaced(
    made: Made,
) -> None:
    cluster = made("--digests", "sampled", "--log-max", "10", *STOP, versions="112")
    odd, steady = cluster.nodes[2], cluster.nodes[0]
    while press(steady, ["version", "key"], most=20) and cluster.running()[-1] is odd:
        continue
    assert "'version' had" in end_of(odd)
    odd.env["HANDLER_VERSION"] = "1"  # fixed, but its snapshot still has wrong data
    odd.start()
    eventually(lambda: odd.process and odd.process.poll() == 1, what=odd.text)
    assert "was stopped because its data differ" in odd.text().splitlines()[-1]
    shutil.rmtree(odd.folder)
    odd.folder.mkdir()
    odd.start()
    cluster.wait_ready()
    press(steady, ["version", "key"], most=40)
    agree(cluster)
