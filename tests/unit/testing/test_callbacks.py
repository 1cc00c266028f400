"""A test cluster calls `on_leader` and the other callbacks as real nodes do."""

import threading
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Machine, Node, raft, read, write
from pyraft_fast._commands.table import CALLBACKS
from pyraft_fast.errors import TryAgain
from pyraft_fast.testing import Cluster, _callbacks
from tests.e2e.cluster import eventually, free_port

START = ["on_start", "on_follower", "on_ready"]


class Heard:
    """A table with every callback, which records the events of each node."""

    def __init__(self) -> None:
        self._events: dict[str, list[str]] = defaultdict(list)
        # Real nodes report their members a varying number of times, and in no fixed place.
        self.table = {name: self._recorder(name) for name in CALLBACKS - {"on_membership"}}

    def _recorder(self, name: str) -> Any:
        return lambda node: self._events[node.nid].append(name)

    def has(self, name: str) -> bool:
        return name in self._events["1"]

    def take(self) -> dict[str, list[str]]:
        events, self._events = self._events, defaultdict(list)
        return events


@pytest.mark.process
@pytest.mark.smoke
def test_a_sole_node_hears_what_a_real_one_hears(tmp_path: Path) -> None:
    real, simulated = Heard(), Heard()
    with Node("1", f"127.0.0.1:{free_port()}", folder=str(tmp_path), handlers=real.table) as node:
        eventually(lambda: real.has("on_leader"))
        node.checkpoint()
        eventually(lambda: real.has("on_snapshot"))
    with Cluster(nodes=1, handlers=simulated.table) as cluster:
        cluster.node.checkpoint()

    expected = {"1": [*START, "on_leader", "on_snapshot", "on_leader_lost", "on_shutdown"]}
    assert simulated.take() == expected
    # A real node may learn that it leads before or after it can serve.
    heard = real.take()["1"]
    assert sorted(heard) == sorted(expected["1"])
    assert [*filter("on_ready".__ne__, heard)] == [*filter("on_ready".__ne__, expected["1"])]


def test_each_node_hears_of_elections_cuts_and_restarts() -> None:
    heard = Heard()
    with Cluster(handlers=heard.table) as cluster:
        assert heard.take() == {"1": [*START, "on_leader"], "2": START, "3": START}

        cluster.change_leader()
        assert heard.take() == {
            "1": ["on_leader_lost", "on_follower", "on_ready"],
            "2": ["on_candidate", "on_ready", "on_leader"],
            "3": ["on_ready"],
        }

        with cluster.cut(2):
            assert heard.take()["2"] == ["on_leader_lost", "on_follower", "on_candidate"]
        assert heard.take() == {"2": ["on_follower", "on_ready"]}

        cluster.restart()
        assert heard.take() == {
            "1": ["on_shutdown", *START],
            "2": ["on_shutdown", *START],
            "3": ["on_snapshot", "on_leader_lost", "on_shutdown", *START, "on_leader"],
        }
        cluster.check()
        assert heard.take() == {}  # a replay is no node of the cluster


def test_a_callback_finds_its_node_in_the_state_of_its_event() -> None:
    seen = set()
    states = {"on_leader": "l", "on_follower": "f", "on_candidate": "c"}
    table = {name: lambda node, name=name: seen.add((name, node.state)) for name in states}
    with Cluster(handlers=table) as cluster:
        cluster.change_leader()
        with cluster.cut(2):
            pass
        cluster.restart()
    assert seen == {*states.items()}


@pytest.mark.parametrize("event", ["on_start", "on_membership", "on_follower", "on_ready"])
def test_a_write_of_an_early_callback_waits_for_the_first_leader(event: str) -> None:
    with Cluster(handlers={event: lambda node: node.call("sadd", "up", node.nid)}) as cluster:
        assert cluster.send("scard", "up") == 3
        cluster.send("del", "up")
        cluster.restart()
        assert cluster.send("scard", "up") == 3


def test_on_leader_gets_its_node_and_may_write(cluster: Cluster) -> None:
    def announce(node: Node) -> None:
        node.call("rpush", "leaders", f"{node.nid} {node.state}")

    cluster.handlers["on_leader"] = announce
    cluster.change_leader()
    cluster.node.request_transfer("1").get()
    assert cluster.send("lrange", "leaders", 0, -1) == ["2 l", "1 l"]


def test_a_callback_may_wait_for_a_thread_that_makes_calls(cluster: Cluster) -> None:
    def on_leader_lost(node: Node) -> None:
        thread = threading.Thread(target=node.call, args=("set", "left", node.nid))
        thread.start()
        thread.join()

    cluster.handlers["on_leader_lost"] = on_leader_lost
    cluster.change_leader()
    del cluster.handlers["on_leader_lost"]
    assert cluster.send("get", "left") == "1"


def test_on_shutdown_finds_its_node_stopped() -> None:
    seen = []

    def on_shutdown(node: Node) -> None:
        seen.append((node.shutdown_flag, node.is_leader, type(node.request("set", "a", "1"))))

    with Cluster(nodes=1, handlers={"on_shutdown": on_shutdown}) as cluster:
        cluster.restart()
        assert not cluster.node.shutdown_flag
    assert seen == [(True, False, TryAgain)] * 2


def test_an_exception_is_logged_and_later_callbacks_run(caplog: pytest.LogCaptureFixture) -> None:
    leaders: list[Node] = []
    with Cluster(handlers={"on_start": lambda node: 1 / 0, "on_leader": leaders.append}) as cluster:
        assert leaders == [cluster.node]
    assert caplog.text.count("callback on_start failed") == 3


def test_a_callback_that_loops_does_not_hang_the_test(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_callbacks, "WAIT_SECONDS", 0.01)
    ended = threading.Event()
    table = {
        "on_leader": lambda node: node.shutdown_event.wait(),
        "on_shutdown": lambda node: ended.set(),
    }
    with Cluster(nodes=1, handlers=table) as cluster:
        assert cluster.send("incr", "a") == 1
    assert "on_leader has not returned" in caplog.text
    assert ended.wait(30)


class Before(Machine, name="till"):
    count: int = 0

    @write
    def add(self) -> None:
        self.count += 1


class After(Machine, name="till", version=2, earlier=[Before]):
    count: int = 0

    def migrate(self, version: int) -> None:
        self.count *= 100

    @read
    def cents(self) -> int:
        return self.count


def test_callbacks_after_an_upgrade_can_call_the_new_version(cluster: Cluster) -> None:
    seen = []
    cluster[Before].add()
    cluster.handlers["on_leader"] = lambda node: seen.append(node.sync[After].cents())
    cluster.upgrade(After)
    assert seen == [100]


def test_a_replaced_node_hears_of_node_1_from_its_start_to_its_shutdown(cluster: Cluster) -> None:
    heard = Heard()
    node = Node("9", "127.0.0.1:5010", handlers=heard.table)
    cluster.replace(node)
    assert heard.take() == {}
    with node:
        assert heard.take() == {"1": [*START, "on_leader"]}
        cluster.restart()
        stop = ["on_snapshot", "on_leader_lost", "on_shutdown"]
        assert heard.take() == {"1": [*stop, *START, "on_leader"]}
        cluster.change_leader()
        assert heard.take() == {"1": ["on_leader_lost", "on_follower", "on_ready"]}
    assert heard.take() == {"1": ["on_shutdown"]}
    cluster.change_leader()
    assert heard.take() == {}


def test_a_replaced_node_that_is_not_started_says_why_its_method_is_not_called(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    calls = []

    class Watcher(raft.RaftNode):
        def on_leader_lost(self) -> None:
            calls.append(self)

    node = Watcher("9", "127.0.0.1:5010")
    cluster.replace(node)
    cluster.change_leader()
    assert calls == []
    assert "call node.start() after cluster.replace(node)" in caplog.text

    node.start()
    node.request_transfer("1").get()
    cluster.change_leader()
    assert calls == [node]
