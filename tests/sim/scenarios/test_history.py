"""The history expires, gives way to the log, and goes with a purge, together with old answers."""

import pytest

from pyraft_fast._consensus.snapshots.disk_space import IDLE_SECONDS
from pyraft_fast._storage.history import ENDING
from tests.sim.cluster import SEGMENT_BYTES, Client, Cluster, Node
from tests.support.spies import spy

pytestmark = pytest.mark.from_source  # only then does `tail_entries` apply

SECRET = "ann@example.org"


def holders(node: Node, text: str = SECRET) -> list[str]:
    return [path for path, data in node.disk.copy().items() if text.encode() in data]


def history_bytes(node: Node) -> int:
    return sum(len(data) for path, data in node.disk.copy().items() if path.endswith(ENDING))


def churn(client: Client, rounds: int) -> None:
    """Write about two segments of log and a snapshot in each round."""
    for _ in range(rounds):
        for _ in range(8):
            client.call("set", "filler", "x" * (SEGMENT_BYTES // 4))
        client.call("del", "filler")
        client.call("save")


def purge(cluster: Cluster, node: Node) -> list[str]:
    client = cluster.client(node)
    client.call("raft.purge", "start", cluster.leader().raft.log.commit)
    return cluster.run_until(
        lambda: (status := client.call("raft.purge", "status"))[0] != "running" and status, 100
    )


def test_the_history_survives_a_restart_and_expires_on_an_idle_node() -> None:
    with Cluster(1, tail_entries=0, history_seconds=30) as cluster:
        node, client = cluster.leader(), cluster.client()
        client.call("set", "email", SECRET)
        client.call("save")
        client.call("del", "email")
        churn(client, 3)
        cluster.wait_ready(cluster.restart(node))
        cluster.run(20)
        assert holders(node) and all(path.endswith(ENDING) for path in holders(node))
        assert cluster.client().info()["raft_history_index"] == "0"
        cluster.run(10 + IDLE_SECONDS + 2)
        assert (holders(node), history_bytes(node)) == ([], 0)
        assert int(cluster.client().info()["raft_history_index"]) > 0


def test_a_start_opens_no_file_of_the_history(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(1, tail_entries=0) as cluster:
        node = cluster.leader()
        churn(cluster.client(), 4)
        opened: list[tuple[str, ...]] = []
        monkeypatch.setattr(node.disk, "open", spy(node.disk.open, opened))
        cluster.wait_ready(cluster.restart(node))
        assert history_bytes(node) and opened
        assert not [path for (path,) in opened if path.endswith(ENDING)]


def test_a_leader_with_a_full_disk_gives_up_its_history_and_not_the_lead() -> None:
    with Cluster(tail_entries=0) as cluster:
        leader, client = cluster.leader(), cluster.client()
        churn(client, 12)
        cluster.run(2)
        before, term = history_bytes(leader), leader.raft.term
        assert before > 16 * SEGMENT_BYTES
        leader.disk.fill(0)
        for _ in range(16):
            client.call("set", "filler", "x" * (SEGMENT_BYTES // 4))
        assert history_bytes(leader) < before / 2
        assert (cluster.leader(), leader.raft.term) == (leader, term)


def test_an_idle_node_gives_up_its_history_when_another_program_fills_the_disk() -> None:
    with Cluster(1, tail_entries=0) as cluster:
        node = cluster.leader()
        churn(cluster.client(), 6)
        cluster.run(2)
        before = history_bytes(node)
        node.disk.fill(0)
        cluster.run(IDLE_SECONDS + 2)
        assert history_bytes(node) < before / 2


def test_a_purge_keeps_an_answer_only_while_its_write_may_come_again() -> None:
    with Cluster(1, tail_entries=0) as cluster:
        node, client = cluster.leader(), cluster.client()
        client.call("set", "email", SECRET)
        write = "raft.once", "s", 1, client.call("raft.clock") + 5000, "getdel", "email"
        assert client.call(*write) == SECRET
        assert purge(cluster, node) == ["done", ""]
        assert holders(node) and client.call(*write) == SECRET

        _, wait_ms, _ = client.call("raft.purge", "remains")
        cluster.run(wait_ms / 1000 + 0.1)
        assert purge(cluster, node) == ["done", ""]
        assert holders(node) == []
        client.call("set", "email", "bob")
        assert "not known any more" in client.send(*write).error
        assert client.call("get", "email") == "bob"


def test_a_member_that_was_cut_off_is_purged_only_once_it_has_the_deletion() -> None:
    with Cluster(tail_entries=0) as cluster:
        client, behind = cluster.client(), cluster.follower()
        client.call("set", "email", SECRET)
        operator = cluster.client(behind)
        assert operator.call("get", "email") == SECRET
        cluster.cut(behind)
        client.call("del", "email")

        operator.call("raft.purge", "start", cluster.leader().raft.log.commit)
        cluster.run(5)
        cluster.heal()
        cluster.run_until(lambda: operator.call("raft.purge", "status")[0] == "done")
        assert holders(behind) == []


def test_a_member_that_is_sent_a_snapshot_keeps_its_history() -> None:
    with Cluster(tail_entries=0, history_seconds=60) as cluster:
        client, down = cluster.client(), cluster.follower()
        client.call("set", "email", SECRET)
        client.call("del", "email")
        cluster.client(down).call("get", "email")
        cluster.stop(down)
        churn(client, 3)
        cluster.wait_ready(cluster.start(down))
        cluster.wait_ready(cluster.restart(down))
        cluster.run(IDLE_SECONDS + 2)
        assert holders(down) and all(path.endswith(ENDING) for path in holders(down))
        cluster.run(60)
        assert holders(down) == []


def test_a_purged_cluster_comes_back_from_a_power_loss_without_the_deleted_data() -> None:
    with Cluster(tail_entries=0) as cluster:
        client = cluster.client()
        client.call("mset", "email", SECRET, "other", "bob")
        churn(client, 3)
        client.call("del", "email")
        for node in cluster.nodes:
            assert holders(node) and purge(cluster, node) == ["done", ""]
        for node in cluster.nodes:
            node.lose_power()
        for node in cluster.nodes:
            assert holders(node) == []
            cluster.start(node)
        cluster.wait_ready()
        assert cluster.client().call("mget", "email", "other") == [None, "bob"]
