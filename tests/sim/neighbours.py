"""Nodes that share the cluster's network, but must never get a link to it.

Some run on copies of its disks, with new addresses and a list of each other. Another is a second
cluster, at an address that a member has left. Their own logs are not checked.
"""

from collections import defaultdict
from collections.abc import Callable
from copy import copy
from random import Random
from typing import TYPE_CHECKING, Any, Final

from tests.sim import checks
from tests.sim.machine import Machine
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.network import Stream
    from tests.sim.run import Simulation

CHECK_SECONDS: Final = 0.02


class Ignored:
    """Takes any call in place of a part of the harness."""

    def __getattr__(self, name: str) -> Ignored:
        return self

    def __call__(self, *_: object) -> None:
        pass


class Outsider(Machine):
    """A machine that the cluster's checks, clients and operator know nothing of."""

    def __init__(self, simulation: Simulation, original: Machine, host_ip: str) -> None:
        own: Any = copy(simulation)
        own.checks = own.clients = own.connections = own.diverging = own.nemesis = Ignored()
        own.checks.durable = defaultdict(lambda: None)
        own.later_start = Ignored()
        super().__init__(own, original.nid, 0)
        self.host_ip, self.addr = host_ip, f"{host_ip}:{self.port}"
        self.program, self.release = original.program, original.release

    def log_event(self, text: str, *details: Any) -> None:
        self.simulation.log_event(f"{self.nid}'", text, *details)


class ChecksOfProcess:
    """Passes each check to the simulation of the machine whose code is running."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation

    def __getattr__(self, name: str) -> Any:
        machine = self._simulation.world.current.machine
        return getattr((machine.simulation if machine else self._simulation).checks, name)


class Neighbours:
    """Starts the outsiders, and checks that they stay outside."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation, self.world = simulation, simulation.world
        self.random = Random(f"{simulation.seed} neighbours")
        self.copies: list[Outsider] = []
        self.stranger: Outsider | None = None
        self._is_watching = self._is_over = False

    def copy_disks(self) -> list[Outsider]:
        """Copy the disks of the running members. The copies are not started yet."""
        self._watch()
        machines = self.simulation.machines.values()
        hosts = {one.nid: f"10.0.2.{number}" for number, one in enumerate(machines, 1)}
        for original in filter(_has_itself_on_disk, machines):
            twin = Outsider(self.simulation, original, hosts[original.nid])
            twin.disk.put_back(original.disk.copy())
            twin.ensemble = [(nid, f"{host}:{twin.port}") for nid, host in hosts.items()]
            self.copies.append(twin)
        return self.copies

    def leave_behind(self, moving: Machine) -> Outsider:
        """Keep a stopped member's files and flags at the address that it is about to leave."""
        self._watch()
        old = Outsider(self.simulation, moving, moving.host_ip)
        old.disk.put_back(moving.disk.copy())
        old.ensemble = list(moving.ensemble)
        self.copies.append(old)
        return old

    def keep_restarting(self, twin: Outsider) -> None:
        """Start a copy again and again, as a supervisor would, and kill it now and then."""
        if self.simulation.nemesis.is_over or self.random.random() < 0.1:
            twin.kill()
        if not self.simulation.nemesis.is_over:
            twin.start()
            self.world.harness.after(self.random.uniform(0.1, 0.8), self.keep_restarting, twin)

    def reuse_address(self, left_by: Machine, host_ip: str) -> None:
        """Found a second cluster at the address that a member has left, under the same id."""
        self._watch()
        self.stranger = Outsider(self.simulation, left_by, host_ip)
        self.stranger.expect = 1  # or it would take that member's place
        self.stranger.start()

    def end(self) -> None:
        """Remove all outsiders."""
        if not self._is_over:
            self._is_over = True
            for outsider in self._outsiders():
                outsider.kill()
                outsider.discard()

    def _outsiders(self) -> list[Outsider]:
        return [*self.copies, *([self.stranger] if self.stranger else [])]

    def _watch(self) -> None:
        if not self._is_watching:
            self._is_watching = True
            checks.NOW[-1] = ChecksOfProcess(self.simulation)
            network = self.simulation.network
            network.moved, network.came = _inside(network.moved), _inside(network.came)
            self._check()

    def _check(self) -> None:
        for stream in self.simulation.network.streams:
            caller = getattr(stream.protocol, "caller", None)  # set once a greeting is accepted
            if caller is not None and stream.other is not None:
                is_crossing = _is_outside(stream) != _is_outside(stream.other)
                require(not is_crossing, "no link joins two clusters", caller, stream.host)
        if not self._is_over:
            self.world.harness.after(CHECK_SECONDS, self._check)


def _has_itself_on_disk(machine: Machine) -> bool:
    """A node that is still joining cannot tell from its files where it has been."""
    raft = machine.raft
    if raft is None or raft.log.config_index > raft.log.stable:
        return False
    return raft.known.get(machine.nid) == raft.incarnation and len(raft.membership.members) > 1


def _is_outside(stream: Stream) -> bool:
    return isinstance(stream.process.machine, Outsider)


def _inside(report: Callable[[Stream, Stream], None]) -> Callable[[Stream, Stream], None]:
    def filtered(sender: Stream, receiver: Stream) -> None:
        if not (_is_outside(sender) or _is_outside(receiver)):
            report(sender, receiver)

    return filtered
