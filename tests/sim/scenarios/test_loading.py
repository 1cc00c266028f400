"""Nodes that are still getting or loading a snapshot."""

from dataclasses import make_dataclass

import pytest

from pyraft_fast import read, write
from tests.sim.cluster import Cluster
from tests.sim.patches import slow_loads
from tests.unit.machines.bench import machine


def release(accepts=(), **values):
    def put(self) -> None:
        for name, kind in values.items():
            getattr(self, name).update({n: kind() for n in range(100)})

    def count(self) -> int:
        return len(self.notes)

    fields = {name: dict[int, kind] for name, kind in values.items()}
    return [machine(fields, {"put": write(put), "count": read(count)}, accepts=accepts)]


def test_a_field_returns_after_a_rollback_while_a_leader_is_elected(monkeypatch) -> None:
    for change in slow_loads(0.02):
        monkeypatch.setattr(*change)
    old, new = (make_dataclass("Plot", [("n", int, 0), *more]) for more in ([], [("m", int, 0)]))
    with Cluster(machines=release(t=old, notes=str)) as cluster:
        cluster.client().call("m.put")
        for node in (*cluster.followers(), cluster.leader()):
            cluster.wait_ready(cluster.restart(node, machines=release(t=old)))
        cluster.run(3)
        for node in cluster.nodes:
            cluster.client(node).call("checkpoint")
        cluster.kill(*cluster.nodes)
        for node in cluster.nodes:
            cluster.start(node, machines=release(["old values of notes"], t=new, notes=str))
        cluster.wait_ready()
        assert {cluster.client(node).call("m.count") for node in cluster.nodes} == {100}


@pytest.mark.from_source
def test_a_node_says_that_it_has_no_room_for_the_snapshot() -> None:
    with Cluster(tail_entries=0) as cluster:
        cluster.kill(node := cluster.follower())
        for key in range(50):
            cluster.client().call("set", key, "x" * 20_000)
            cluster.client().call("checkpoint")
        node.disk.fill(500_000)
        cluster.start(node)
        cluster.run(5)
        assert "no room for the leader's snapshot" in node.info["unready"]
        node.disk.disarm()
        cluster.wait_ready(node)


def test_clients_get_loading_while_a_node_loads_its_own_snapshot(monkeypatch) -> None:
    with Cluster(1) as cluster:
        (node,), admin = cluster.nodes, cluster.client()
        admin.call("mset", *range(400))
        admin.call("acl", "setuser", "default", "resetpass", ">secret")
        admin.call("checkpoint")
        cluster.run(2)
        cluster.kill(node)
        for change in slow_loads(2.0):
            monkeypatch.setattr(*change)
        cluster.start(node)
        cluster.run_until(lambda: node.service and node.service.ports)
        client = cluster.client(node)
        for words in (("incr", "n"), ("info",)):
            assert client.send(*words).error.startswith("LOADING")
        assert not node.service.state.started.done()
        cluster.wait_ready(node)
        assert client.send("get", "n").error.startswith("NOAUTH")
        client.call("auth", "secret")
        assert client.call("mget", "n", 0) == [None, "1"]
