"""The entries that end an outage never wait behind the writes that it holds up."""

from pyraft_fast import Machine, write
from tests.sim.cluster import Cluster
from tests.sim.loop import running_process


class Counter(Machine):
    count: int = 0

    @write
    def add(self) -> None:
        self.count += 1


def stamp(node, words):
    node.data["stamp"] = running_process().machine.nid


def add_stamp(node):
    node.worker.handler["stamp"] = [stamp, "we", 0, 0]


def test_a_repair_overtakes_the_writes_that_wait_for_it():
    with Cluster(machines=[Counter], prepare=add_stamp) as cluster:
        cluster.simulation.diverging.struck = cluster.now  # the alarm is expected
        clients = [cluster.client(node) for node in cluster.nodes]
        clients[0].call("counter.add")
        driver = cluster.leader().service.replica.machines.driver
        driver._is_on_break = True  # as if it were busy
        for client in clients:
            client.send("stamp")
        cluster.run(0.002)
        for client in clients:
            client.send("counter.add")
        cluster.run_until(
            lambda: all(n.service.replica.checks.monitor.is_undecided for n in cluster.nodes)
        )
        driver._end_break()
        cluster.run_until(lambda: all(node.info["repairs_uncleared"] for node in cluster.nodes))
        cluster.wait_ready()
        assert cluster.client().call("counter.add") is None
