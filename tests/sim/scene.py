"""A simulated cluster for tests that reach into its nodes."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast.future import Future
from tests.sim import machine as simulated
from tests.sim.machine import Machine
from tests.sim.run import Simulation
from tests.sim.shape import Options


class QuietCluster:
    """A quiet cluster, whose faults a test chooses."""

    def __init__(self, nodes: int, **shape: Any) -> None:
        self.simulation = Simulation(1, Options(nodes=nodes))
        shape = {"is_mixed": False, "skew_ms": 0, "disk_delay": (0.0002, 0.001), **shape}
        self.simulation.shape = replace(self.simulation.shape, **shape)
        self.simulation.shape.loss = self.simulation.shape.repeat = 0.0
        self.simulation.shape.overtake = 0.0

    def __enter__(self) -> QuietCluster:
        self._running = self.simulation.running()
        self._running.__enter__()
        self.simulation.found()
        self.until(self.simulation.operator.is_settled)
        return self

    def __exit__(self, *_: object) -> None:
        self._running.__exit__(None, None, None)

    def until(self, done: Callable[[], bool], seconds: float = 10.0) -> None:
        world = self.simulation.world
        assert world.run(world.now + seconds, done), self.simulation.operator.why()

    def leader(self) -> Machine:
        found = self.simulation.leader()
        assert found is not None
        return found

    def followers(self) -> list[Machine]:
        return [m for m in self.simulation.machines.values() if m is not self.leader()]

    def cut_off(self, machine: Machine) -> None:
        for other in self.simulation.machines.values():
            if other is not machine:
                self.simulation.network.cut(machine.host_ip, other.host_ip)
                self.simulation.network.cut(other.host_ip, machine.host_ip)

    def mend(self) -> None:
        for one, other in list(self.simulation.network.ways):
            self.simulation.network.mend(one, other)

    def transfer(self, target: Machine) -> None:
        leader = self.leader()
        self.until(lambda: leader.raft.ready.get(target.nid, False))
        self.simulation.operator.ask(leader, "transfer", target.nid)
        self.until(lambda: self.simulation.leader() is target)


def call(node: simulated.Machine, *words: Any) -> Future:
    future = Future(words)
    node.serving.soon(node.service.call, Call([*words], 0, future))
    return future
