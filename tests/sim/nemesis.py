"""Injects random faults into a simulation, and heals them all at the end."""

import sys
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any

from pyraft_fast.future import Future
from tests.sim import surprises
from tests.sim.disk import OPERATIONS, PHASES, READS, Trap
from tests.sim.network import Way
from tests.sim.programs import PROGRAMS, is_misdeclared

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

FAULTS = {
    "partition": 6,
    "one-way partition": 3,
    "bridge": 2,
    "flapping link": 2,
    "kill": 5,
    "power loss": 5,
    "power loss of all": 1,
    "crash point": 8,
    "consensus process killed": 4,
    "pause": 4,
    "clock jump": 2,
    "slow disk": 2,
    "full disk": 1,
    "failed sync": 1,
    "short writes": 2,
    "bit rot": 1,
    "emptied folder": 1,
    "older files": 6,
    "slow handler": 4,
    "suspended": 2,
    "moved": 1,
    "bad network": 2,
    "snapshot": 5,
    "transfer": 4,
    "node added": 2,
    "node removed": 2,
    "demoted or promoted": 1,
    "stopped in order": 2,
    "another program": 3,
    "damaged snapshot": 3,
}
ARMED = ("crash point", "full disk", "failed sync", "short writes")  # counted when they trigger
ARMED += ("unexpected exception", "failed system call", "damaged snapshot")
RARE = ("create", "rename", "unlink", "sync folder")  # infrequent disk operations
MACHINES_MAX = 7
BEHIND_SECONDS = 0.4  # how long to pause a node so that it needs a snapshot


class Nemesis:
    """Picks faults at random, and restarts nodes that have stopped."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.operator = simulation.operator
        self.world = simulation.world
        self.random = Random(simulation.world.random.getrandbits(64))
        self.is_over = False
        self.cuts: dict[tuple[str, str], int] = {}
        self.moves = 0
        self.is_careless = True  # calls that crash or hang really do so
        self.hung_at: dict[Any, float] = {}  # by process
        self.crashed_at: list[float] = []  # in a write

    @property
    def may_strike(self) -> bool:
        """False while a rollback is undetected, since the nodes that know better must stay up."""
        return not any(machine.is_of_the_past for machine in self.operator.machines())

    @property
    def allows_bad_calls(self) -> bool:
        return self.is_careless and self.may_strike

    def begin(self) -> None:
        self._later()

    def _later(self) -> None:
        pace = self.simulation.shape.pace
        self.world.harness.after(self.random.expovariate(1 / pace), self._act)

    def _act(self) -> None:
        if self.is_over:
            return
        self._later()
        self.operator.settle_members()
        if not self.may_strike:
            return
        weights = self.simulation.shape.weights
        if not any(weights.values()):
            return
        name = self.random.choices(list(weights), list(weights.values()))[0]
        action: Callable[[], bool] = getattr(self, "_" + name.replace(" ", "_").replace("-", "_"))
        if action():
            self.simulation.count(f"{name} armed" if name in ARMED else name)

    # Choosing a node

    def _up(self) -> Machine | None:
        ups = [machine for machine in self.operator.machines() if machine.is_up]
        return self.random.choice(ups) if ups else None

    def _running(self) -> Machine | None:
        """Pick a running node, with a bias towards the leader."""
        ups = [machine for machine in self.operator.machines() if machine.raft is not None]
        leader = self.simulation.leader()
        if leader is not None and self.random.random() < 0.3:
            return leader
        return self.random.choice(ups) if ups else None

    # Network

    def _cut(self, one: Machine, other: Machine, seconds: float) -> None:
        key = (one.host_ip, other.host_ip)
        self.cuts[key] = self.cuts.get(key, 0) + 1
        self.simulation.network.cut(*key)
        self.world.harness.after(seconds, self._mend, key)

    def _mend(self, key: tuple[str, str]) -> None:
        if key in self.cuts:
            self.cuts[key] -= 1
            if self.cuts[key] <= 0:
                del self.cuts[key]
                self.simulation.network.mend(*key)

    def _partition(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 2:
            return False
        rng = self.random
        leader = self.simulation.leader()
        size = 1 if rng.random() < 0.5 else rng.randint(1, len(machines) - 1)
        group = rng.sample(machines, size)
        if size == 1 and leader is not None and rng.random() < 0.5:
            group = [leader]
        seconds = self._duration()
        self._log_event("partition: %s for %.3f s", " ".join(m.nid for m in group), seconds)
        for one in group:
            for other in machines:
                if other not in group:
                    self._cut(one, other, seconds)
                    self._cut(other, one, seconds)
        return True

    def leave_behind(self) -> None:
        """Pause a node until the others have compacted the entries it needs.

        It then installs a snapshot, which its blocked clients and subscribers must survive.
        """
        machines = self.operator.machines()
        if len(machines) < 3:
            return
        left = self.random.choice(machines)
        self._log_event("%s is left behind", left.nid)
        for process in left.pause("both"):
            self.world.harness.after(BEHIND_SECONDS, process.go_on)
        for other in machines:
            if other is not left:
                self._break(left, other)
                self.world.harness.after(0.9 * BEHIND_SECONDS, self._ask_snapshot, other)

    def _one_way_partition(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 2:
            return False
        one = self.random.choice(machines)
        seconds = self._duration()
        outward = self.random.random() < 0.5
        self._log_event(
            "one-way partition: %s cannot be %s for %.3f s",
            one.nid,
            "heard" if outward else "told",
            seconds,
        )
        others = [m for m in machines if m is not one and self.random.random() < 0.8]
        for other in others:
            self._cut(*((one, other) if outward else (other, one)), seconds)
        return bool(others)

    def _bridge(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 3:
            return False
        self.random.shuffle(machines)
        bridge, rest = machines[0], machines[1:]
        half = len(rest) // 2
        seconds = self._duration()
        self._log_event("bridge: only %s reaches both sides for %.3f s", bridge.nid, seconds)
        for one in rest[:half]:
            for other in rest[half:]:
                self._cut(one, other, seconds)
                self._cut(other, one, seconds)
        return True

    def _flapping_link(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 2:
            return False
        one, other = self.random.sample(machines, 2)
        self._log_event("link %s-%s flaps", one.nid, other.nid)
        for turn in range(self.random.randint(2, 8)):
            after = turn * self.random.uniform(0.02, 0.2)
            self.world.harness.after(after, self._flap, one, other)
        return True

    def _flap(self, one: Machine, other: Machine) -> None:
        if self.is_over:
            return
        self._break(one, other)
        self._cut(one, other, self.random.uniform(0.005, 0.1))

    def _break(self, one: Machine, other: Machine) -> None:
        """End the connections between two machines."""
        network = self.simulation.network
        for stream in list(network.streams):
            there = stream.other
            if there is not None and {stream.host, there.host} == {one.host_ip, other.host_ip}:
                network.break_stream(stream, 0.0)

    def _bad_network(self) -> bool:
        ways = list(self.simulation.network.ways.values())
        if not ways:
            return False
        way = self.random.choice(ways)
        way.loss = self.random.choice([0.0, 0.1, 0.5])
        way.repeat = self.random.choice([0.0, 0.1])
        way.overtake = self.random.choice([0.0, 0.3])
        way.delay = self.random.choice([0.0002, 0.005, 0.05])
        way.jitter = self.random.choice([0.0002, 0.01, 0.1])
        return bool(way.loss or way.repeat or way.overtake) or way.delay + way.jitter > 0.001

    # Crashes

    def _kill(self) -> bool:
        machine = self._up()
        if machine is not None:
            machine.kill()
        return machine is not None

    def _power_loss(self) -> bool:
        machine = self._up()
        if machine is not None:
            machine.lose_power()
        return machine is not None

    def _power_loss_of_all(self) -> bool:
        ups = [machine for machine in self.operator.machines() if machine.is_up]
        for machine in ups:
            machine.lose_power()
        return bool(ups)

    def _crash_point(self) -> bool:
        machine = self._up()
        if machine is None:
            return False
        rng = self.random
        operation = rng.choice([*OPERATIONS, "write", "write", "sync", "sync", "rename"])
        trap = Trap(rng.choice(PHASES), rng.random() < 0.7)
        count = 1 if operation in RARE else rng.choice([1, 1, 2, 3, 8])
        machine.disk.arm(operation, count, trap)
        if operation in RARE:
            self._ask_snapshot(machine)  # so that the fault triggers soon
        return True

    def _consensus_process_killed(self) -> bool:
        machine = self._up()
        return machine is not None and machine.kill_child()

    def _stopped_in_order(self) -> bool:
        machine = self._running()
        if machine is not None:
            machine.shut_down()
        return machine is not None

    def _another_program(self) -> bool:
        """Upgrade or roll back a node as an operator would, while all others are healthy.

        Skipped for a single node, which would have no peer to get its data from.
        """
        machine = self.random.choice(self.operator.machines())
        if len(self.operator.machines()) < 3 or not self.operator.is_settled():
            return False
        program = self.random.choice(PROGRAMS)
        if is_misdeclared(
            {program, *(m.program for m in self.operator.machines() if m != machine)}
        ):
            return False
        machine.program = program
        machine.log_event("gets program %d", machine.program)
        if self.random.random() < 0.7:
            machine.shut_down()
        else:
            machine.kill()
        return True

    def node_ended(self, machine: Machine) -> None:
        """Restart the node after a delay, as a supervisor or operator would."""
        machine.disk.disarm()
        delay = self.random.choice([0.01, 0.1, 0.3, 0.8]) * self.random.uniform(0.5, 1.5)
        if self.is_over:
            delay = 0.05
        self.world.harness.after(delay, self._restart, machine)

    def node_hangs(self, machine: Machine) -> None:
        """Kill the node after a while, as a liveness probe would."""
        process = machine.serving
        self.hung_at.setdefault(process, self.world.now)

        def probe() -> None:
            if not (process.is_dead or machine.is_held):
                machine.kill() if self.may_strike else self.node_hangs(machine)

        self.world.harness.after(self.random.uniform(1.5, 3.0), probe)

    def _restart(self, machine: Machine) -> None:
        if machine.is_up or machine.is_gone or machine.is_held:
            return
        if machine.is_rotten and machine.fatal:
            self._log_event("the operator empties the folder of %s", machine.nid)
            self.operator.empty(machine)
            return
        if machine.ensemble:
            machine.ensemble = self.operator.listing(machine)
        machine.start()

    # Paused nodes

    def _pause(self) -> bool:
        machine = self._running()
        if machine is None:
            return False
        which = self.random.choice(["consensus", "serving", "both"])
        seconds = self.random.choice([0.05, 0.2, 0.5, 1.5])
        machine.log_event("is paused (%s) for %.3f s", which, seconds)
        for process in machine.pause(which):
            self.world.harness.after(seconds, process.go_on)
        return True

    def _hung_program(self) -> bool:
        machine = self._running()
        if machine is not None:
            machine.log_event("hangs")
            self.world.harness.after(self.random.uniform(1.5, 5.0), machine.serving.go_on)
            machine.pause("serving")
        return machine is not None

    def _slow_handler(self) -> bool:
        machine = self._up()
        if machine is None or machine.serving is None:
            return False
        seconds = self.random.choice([0.03, 0.2, 1.0])
        machine.log_event("has a handler that takes %.3f s", seconds)
        machine.serving.soon(machine.serving.take_time, seconds)
        return True

    def _suspended(self) -> bool:
        machine = self._running()
        if machine is None:
            return False
        seconds = self.random.choice([0.05, 0.3, 1.0])
        machine.log_event("sleeps for %.3f s", seconds)
        for process in machine.suspend(seconds):
            self.world.harness.after(seconds, process.go_on)
        return True

    def _moved(self) -> bool:
        """A node comes back at another address and tells the others."""
        return self._move(self.random.choice(self.operator.machines()))

    def _move(self, machine: Machine) -> bool:
        if not self.operator.is_member(machine):
            return False  # a joining node is reachable only at its listed address
        if machine.child is not None and self.moves % 2 == 0:
            machine.simulation.network.abandon(machine.child.process)
        if machine.is_up:
            machine.kill()
        self.moves += 1
        machine.move(self.moves)
        machine.overwrites = True
        machine.ensemble = self.operator.listing(machine)
        machine.log_event("moves to %s", machine.addr)
        return True

    def _reused_address(self) -> bool:
        """A node moves, and a second cluster takes its address."""
        machines, neighbours = self.operator.machines(), self.simulation.neighbours
        if neighbours.stranger or any(one.is_up and one.raft is None for one in machines):
            return False  # a node without files joins whichever cluster it lists
        machine = self.random.choice(machines)
        host_ip = machine.host_ip
        if not self._move(machine):
            return False
        neighbours.reuse_address(machine, host_ip)
        return True

    def _copied_disks(self) -> bool:
        """Some nodes are started a second time elsewhere, at first behind a firewall or not."""
        neighbours = self.simulation.neighbours
        if neighbours.copies or not (copies := neighbours.copy_disks()):
            return False
        firewall_seconds = self.random.choice([0.0, 0.5, 2.0])
        for twin in self.random.sample(copies, self.random.randint(1, len(copies))):
            for machine in self.operator.machines():
                self._cut(twin, machine, firewall_seconds)
            neighbours.keep_restarting(twin)
        return True

    def _clock_jump(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        jump = self.random.choice([-3_600_000, -2000, -100, 100, 2000, 3_600_000])
        machine.log_event("clock jumps by %d ms", jump)
        machine.clock.offset_ms += jump
        return True

    # Disks

    def _slow_disk(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        machine.disk_delay = self.random.choice([(0.0, 0.001), (0.02, 0.1), (0.1, 0.4)])
        if machine.disk_delay[0] == 0.1 and machine.raft is not None and machine.raft.is_leader:
            machine.disk_delay = (0.1, 6.0)  # sometimes long enough to count as stuck
        return machine.disk_delay[0] > 0.0

    def _short_writes(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        machine.disk.short_writes = self.random.choice([0.0, 0.3])
        return machine.disk.short_writes > 0.0

    def _full_disk(self) -> bool:
        machine = self._up()
        if machine is None:
            return False
        machine.log_event("has a full disk")
        machine.disk.fill(self.random.choice([0, 100, 5000]))
        self.world.harness.after(self.random.uniform(0.1, 1.0), machine.disk.disarm)
        return True

    def _failed_sync(self) -> bool:
        machine = self._up()
        if machine is None:
            return False
        machine.log_event("a sync will fail")
        machine.disk.fail("sync")
        return True

    def _failed_system_call(self) -> bool:
        machine = self._up()
        if machine is not None:
            operation = self.random.choice((*OPERATIONS, *READS))
            machine.log_event("%s will fail once", operation)
            machine.disk.fail(operation, self.random.choice((1, 1, 2, 5)))
            machine.has_failing_calls = True
            self._ask_snapshot(machine)
        return machine is not None

    # Programs

    def _unexpected_exception(self) -> bool:
        machine = self._running()
        if machine is not None:
            process = self.random.choice((machine.serving, machine.child.process))
            is_shallow = self.random.random() < 0.5
            calls = self.random.randint(1, 10 if is_shallow else 400)
            surprises.arm(machine, process, calls, is_shallow)
        return machine is not None

    def _full_memory(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        machine.is_full = not machine.is_full
        machine.log_event("is full" if machine.is_full else "has memory again")
        return machine.is_full

    def _nodes_differ(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 2 or self.simulation.diverging.struck is not None:
            return False
        size = self.random.choice((1, 1, 2, len(machines)))
        self.simulation.diverging.strike(self.random.sample(machines, size))
        return True

    # Data loss

    def _bit_rot(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        if not self.operator.may_forget(machine):
            return False
        if machine.is_up:
            machine.kill()
        where = machine.disk.rot()
        if not where:
            return False
        machine.log_event("a bit rots: %s", where)
        machine.is_rotten = True
        self.operator.forgetful = machine
        return True

    def _emptied_folder(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        if not self.operator.may_forget(machine):
            return False
        if machine.is_up:
            machine.kill()
        self.operator.empty(machine)
        return True

    def _older_files(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        if not self.operator.may_forget(machine) or not self.operator.is_remembered(machine):
            return False
        incarnation = machine.raft.incarnation
        machine.kill()
        self.operator.put_back(machine, incarnation)
        return True

    # Members

    def _ask(self, name: str, *fields: Any) -> bool:
        machine = self._running()
        if machine is None or machine.serving is None:
            return False
        self.operator.ask(machine, name, *fields)
        return True

    def _transfer(self) -> bool:
        targets = ["", *(m.nid for m in self.operator.machines())]
        return self._ask("transfer", self.random.choice(targets))

    def _snapshot(self) -> bool:
        machine = self._up()
        if machine is not None:
            self._ask_snapshot(machine)
        return machine is not None

    def _damaged_snapshot(self) -> bool:
        """Unlike bit rot, this excuses nothing, and may strike every node at once."""
        machine = self._up()
        if machine is not None:
            machine.disk.stray_lines = self.random.choice([1, 3, 10])
            self._ask_snapshot(machine)
        return machine is not None

    def _ask_snapshot(self, machine: Machine) -> None:
        if machine.serving is None or machine.service is None:
            return
        machine.log_event("is asked for a snapshot")
        future = Future(("checkpoint",))
        future.add_done_callback(lambda done: machine.log_event("snapshot: %r", done.value))
        machine.serving.soon(machine.service.replica.log.saving.want, future, None)

    def _node_added(self) -> bool:
        if len(self.simulation.machines) >= MACHINES_MAX or self.simulation.leader() is None:
            return False
        machine = self.simulation.new_machine()
        machine.ensemble = self.operator.listing(machine)
        machine.observes = (self.simulation.seed + int(machine.nid)) % 3 == 0
        machine.start()
        return True

    def _node_removed(self) -> bool:
        machines = self.operator.machines()
        if len(machines) < 2 or any(machine.wants_out for machine in machines):
            return False
        machine = self.random.choice(machines)
        if not self.operator.is_member(machine) or not self.operator.may_shrink():
            return False
        machine.wants_out = True
        return self._ask("change", "remove", machine.nid, "")

    def _demoted_or_promoted(self) -> bool:
        machine = self.random.choice(self.operator.machines())
        op = self.random.choice(["demote", "promote"])
        if op == "demote":
            if self.simulation.shape.founding == "join":
                return False  # the cluster would have too few voters to serve
            if not self.operator.may_shrink():
                return False
        machine.was_promoted |= op == "promote"
        return self._ask("change", op, machine.nid, "")

    # Healing

    def heal(self) -> None:
        """Stop injecting faults, and repair everything that can be repaired."""
        self.is_over = True
        sys.setprofile(None)
        network = self.simulation.network
        for key in list(self.cuts):
            del self.cuts[key]
            network.mend(*key)
        network.make_way = Way
        for way in network.ways.values():
            way.loss = way.repeat = way.overtake = 0.0
            way.delay, way.jitter, way.speed = 0.001, 0.001, 0.0
        for machine in self.simulation.machines.values():
            machine.disk.disarm()
            machine.is_full = False
            machine.disk_delay = (0.0002, 0.001)
            for process in (machine.serving, machine.child and machine.child.process):
                if process is not None:
                    process.go_on()
            if machine.is_up and machine.raft is None and self.moves:
                machine.kill()  # it may have outdated addresses for the others
            if not machine.is_up and not machine.is_gone:
                self._restart(machine)

    def _duration(self) -> float:
        return self.random.choice([0.03, 0.15, 0.4, 1.0]) * self.random.uniform(0.5, 1.5)

    def _log_event(self, text: str, *details: Any) -> None:
        self.simulation.log_event("", text, *details)
