"""Links that are slow or dead: what the nodes keep, say and do about them."""

import re
from itertools import permutations

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.transport import snapshots
from pyraft_fast._consensus.transport.silence import SILENT_SECONDS
from pyraft_fast._server.bounds import bounds
from tests.sim.cluster import Cluster

SPEED = 25_000  # bytes per second


class Visits(Machine):
    total: int = 0

    @write
    def count(self) -> int:
        self.total += 1
        return self.total


def slow_down(cluster, far, speed=SPEED):
    for other in cluster.others(far):
        for ends in permutations([far.host_ip, other.host_ip]):
            cluster.simulation.network.way(*ends).speed = speed


@pytest.fixture
def joining():
    """A second node is ten seconds away from having the first one's snapshot."""
    with Cluster(1, tail_entries=0) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshots, "SNAPSHOT_CHUNK_BYTES", 4096)
        client = cluster.client()
        client.call("set", "ballast", "b" * 10 * SPEED)
        client.call("save")
        slow_down(cluster, cluster.add())
        cluster.run_until(lambda: "sending the snapshot" in cluster.nodes[0].log)
        yield cluster


@pytest.mark.from_source
def test_a_transfer_shows_its_progress_and_outlasts_newer_snapshots(joining):
    (old, new), client = joining.nodes, joining.client()
    for _ in range(6):
        client.call("incr", "n")
        client.call("save")
        joining.run(1)
    progress = r"node \d: [3-6]\d % of 25\d kB, [4-8] s left"
    refusal = joining.client(new).send("get", "n").error
    for text in (old.log, new.log, old.info["transfers"], new.info["unready"], refusal):
        assert re.search(progress, text), text
    joining.wait_ready()
    assert old.log.count("sending the snapshot") == 1
    joining.run_until(lambda: old.info["transfers"] == new.info["transfers"] == "")


@pytest.mark.long
def test_a_node_that_joins_by_log_shows_the_time_left():
    with Cluster(1) as cluster:
        client = cluster.client()
        for number in range(100):
            client.call("set", number, "b" * 200_000)
        new = cluster.add()
        slow_down(cluster, new, 1_000_000)
        progress = r"receiving the log from the leader: entry \d+ of 1\d\d, \d+ s left"
        cluster.run_until(lambda: re.search(progress, new.log), 20)
        assert re.search(progress, new.info["unready"])


@pytest.mark.from_source
def test_a_transfer_whose_log_is_gone_ends_at_once_with_a_warning(joining):
    old, client = joining.nodes[0], joining.client()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(disk_space.DiskSpace, "tail_bytes_max", 0)
        for _ in range(4):
            client.call("set", "ballast", "b" * 40_000)
        client.call("save")
        joining.run_until(lambda: "The link must be faster than the writes" in old.log, 0.1)
    joining.wait_ready()


@pytest.mark.parametrize("ends", [(0, 1), (1, 0), (1, 2)], ids=["down", "up", "across"])
def test_a_dead_connection_is_replaced_once(cluster, ends):
    nodes = [cluster.leader(), *cluster.followers()]
    sender, receiver = nodes[ends[0]], nodes[ends[1]]
    cluster.simulation.network.swallow(sender.host_ip, receiver.host_ip)
    cluster.run(SILENT_SECONDS + 3)
    assert sum(node.log.count(" closed: ") for node in nodes) == 2
    cluster.kill(*cluster.others(sender, receiver))
    assert cluster.client().call("incr", "n") == 1


def test_an_observer_behind_a_full_link_waits_and_leaves_the_leader_alone():
    with Cluster(machines=[Visits], election_ms=(1500, 2000)) as cluster:
        far = cluster.add(observer=True)
        cluster.wait_ready()
        term, client = cluster.leader().info["term"], cluster.client()
        slow_down(cluster, far)
        for _ in range(5):
            client.call("set", "ballast", "b" * SPEED)
        reply = cluster.client(far).send("visits.count")
        assert reply.result() == 1
        assert reply.seconds > ANSWER_SECONDS_MAX
        cluster.run(1)
        assert cluster.leader().info["term"] == term


def test_many_clients_of_a_distant_follower_wait_for_its_link():
    with Cluster() as cluster, pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(bounds, "window_bytes_min", SPEED // 2)
        monkeypatch.setattr(bounds, "batch_bytes_soft", SPEED // 5)
        far = cluster.follower()
        clients = [cluster.client(far) for _ in range(31)]
        slow_down(cluster, far)
        writes = [client.send("set", "key", "v" * (SPEED // 5)) for client in clients[1:]]
        assert clients[0].call("get", "other") is None
        assert [reply.result() for reply in writes] == ["OK"] * 30
        assert max(reply.seconds for reply in writes) > 2 * ANSWER_SECONDS_MAX
