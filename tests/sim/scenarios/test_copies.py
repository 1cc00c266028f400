"""Nodes on copied disks stay out of the original cluster, and moved nodes still find theirs.

`tests.sim.neighbours` fails a test as soon as a link joins a copy to an original.
"""

import pytest

from tests.sim.cluster import Cluster, Node
from tests.sim.loop import ProcessLoop
from tests.sim.neighbours import Outsider


def wait_known(cluster: Cluster) -> None:
    known = {node.nid: node.addr for node in cluster.nodes}
    cluster.run_until(lambda: all(node.addresses == known for node in cluster.nodes))
    cluster.wait_ready()


def move(cluster: Cluster, *nodes: Node) -> None:
    for node in nodes:
        cluster.kill(node)
        cluster.move(node)


def test_a_copy_stays_out_while_its_original_restarts_and_then_stops(cluster: Cluster) -> None:
    original, copy = cluster.nodes[0], cluster.simulation.neighbours.copy_disks()[0]
    cluster.stop(original)
    copy.start()
    cluster.run(2)
    assert copy.is_up
    cluster.wait_ready(cluster.start(original))
    assert "runs twice" in cluster.run_until(lambda: copy.fatal)


def test_a_copy_need_not_list_the_observers(cluster: Cluster) -> None:
    observer = cluster.add(observer=True)
    wait_known(cluster)
    cluster.run(0.5)
    original, copy = cluster.nodes[0], cluster.simulation.neighbours.copy_disks()[0]
    copy.ensemble = [(nid, addr) for nid, addr in copy.ensemble if nid != observer.nid]
    cluster.stop(original)
    copy.start()
    cluster.run(2)
    assert copy.is_up and not copy.raft.leader


def test_copies_that_have_recorded_their_addresses_leave_the_third_original_alone(
    cluster: Cluster,
) -> None:
    copies = cluster.simulation.neighbours.copy_disks()[:2]
    cluster.kill(*cluster.nodes[:2])
    for copy in copies:
        copy.start()
    cluster.run_until(
        lambda: all(
            c.raft and c.raft.committed_membership.get(c.nid).addr == c.addr for c in copies
        )
    )
    cluster.run(1.5)
    for copy in copies:
        copy.kill()
        copy.start()
    cluster.run(2)
    assert all(copy.raft.leader for copy in copies)
    assert cluster.nodes[2].raft.term < copies[0].raft.term


def test_a_list_of_only_the_moved_nodes_is_enough(cluster: Cluster) -> None:
    one, two, _ = cluster.nodes
    move(cluster, one, two)
    cluster.start(one, join=[two])
    cluster.start(two, join=[one])
    wait_known(cluster)


@pytest.mark.parametrize("is_copy", [False, True])
def test_one_name_stands_for_all_even_before_all_have_started(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, is_copy: bool
) -> None:
    node = cluster.follower()

    async def resolve(_: object, host: str, port: int, **__: object) -> list[object]:
        pods = [node] if is_copy else cluster.nodes
        hosts = [pod.host_ip for pod in pods] if host == "pods" else [host]
        return [(0, 0, 0, "", (found, port)) for found in hosts]

    monkeypatch.setattr(ProcessLoop, "getaddrinfo", resolve)
    move(cluster, node)
    node.ensemble = [("__TEMP_pods:5000__", "pods:5000")]
    cluster.start(node, expect=3)
    if is_copy:
        cluster.run(2)
        assert not node.raft.leader
    else:
        wait_known(cluster)
        cluster.run_until(lambda: not any(name.endswith(".moved") for name in node.disk.files))


def test_a_moved_node_with_an_outdated_list_says_what_to_do(cluster: Cluster) -> None:
    for node in cluster.nodes:
        wait_known(cluster)
        move(cluster, node)
        cluster.start(node)
    cluster.run_until(lambda: "list the members' present addresses in -e" in node.log, 15)
    cluster.kill(node)
    cluster.start(node, join=cluster.others(node))
    wait_known(cluster)


def test_a_moved_node_passes_over_a_stranger_at_a_listed_address(cluster: Cluster) -> None:
    leader, (first, second) = cluster.leader(), cluster.followers()
    host_ip, address = first.host_ip, first.addr
    move(cluster, first)
    cluster.simulation.neighbours.reuse_address(first, host_ip)
    cluster.start(first)
    wait_known(cluster)
    move(cluster, second)
    cluster.cut(second)  # so that it knows no leader, and asks the stranger
    second.ensemble = [(first.nid, address), (leader.nid, leader.addr)]
    cluster.start(second)
    cluster.run(2)
    cluster.heal()
    wait_known(cluster)


def old_host_of(cluster: Cluster, node: Node) -> Outsider:
    """Stop a node and give it a new address. Its files also stay on the host that it leaves."""
    cluster.stop(node)
    old = cluster.simulation.neighbours.leave_behind(node)
    cluster.move(node)
    return old


def move_without_the_observer(cluster: Cluster) -> tuple[list[Node], list[Outsider]]:
    voters = list(cluster.nodes)
    observer = cluster.add(observer=True)
    wait_known(cluster)
    cluster.stop(observer)
    old_hosts = [old_host_of(cluster, node) for node in voters]
    for node in voters:
        cluster.start(node, join=[other for other in voters if other is not node])
    known = {node.nid: node.addr for node in cluster.nodes}
    cluster.run_until(lambda: all(node.addresses == known for node in voters))
    return voters, old_hosts


def test_old_hosts_do_not_stop_a_cluster_that_has_moved(cluster: Cluster) -> None:
    voters, old_hosts = move_without_the_observer(cluster)
    for old in old_hosts:
        old.start()
    cluster.run_until(lambda: all("from before the move" in node.log for node in voters))
    cluster.kill(*voters)
    for node in voters:
        cluster.start(node)
    cluster.wait_ready(*voters)
    assert cluster.client(voters[0]).call("incr", "invoice") == 1


def test_a_copy_of_a_moved_node_finds_its_original(cluster: Cluster) -> None:
    move_without_the_observer(cluster)
    copy = cluster.simulation.neighbours.copy_disks()[-1]
    copy.start()
    assert "runs twice" in cluster.run_until(lambda: copy.fatal)


def test_an_old_host_stays_out_while_the_moved_node_restarts(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.client(node).call("incr", "invoice")
    old = old_host_of(cluster, node)
    cluster.start(node)
    wait_known(cluster)
    cluster.stop(node)
    for _ in range(3):  # as its supervisor would; each start gets a higher number
        old.start()
        cluster.run(1.1)
        old.kill()
    cluster.wait_ready(cluster.start(node))
