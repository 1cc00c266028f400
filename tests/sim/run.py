"""Runs one seed: inject faults, heal them, then check that the cluster has recovered."""

import gc
import logging
import os
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from random import Random
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.transport.dialer import CONNECT_SECONDS_MAX
from pyraft_fast._native._entry import KIND_CONFIG
from pyraft_fast._native._wire import Entry, HardState
from pyraft_fast._raft.membership import VOTER, Member, Membership
from pyraft_fast._raft.work import Role
from pyraft_fast._storage import names, snapshot
from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN, Agreement
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.rules import COMPUTED_WRITES
from tests import IS_COMPILED, SHIPPED_SIZES
from tests.sim import checks, features, patches
from tests.sim.archives import Archive
from tests.sim.backlogs import Backlogs
from tests.sim.checks import Checks
from tests.sim.clients import Clients
from tests.sim.configs import ConfigWatchers
from tests.sim.consumers import Consumers
from tests.sim.distance import Distance
from tests.sim.diverging import Diverging
from tests.sim.histories import Histories
from tests.sim.kinds import Kinds
from tests.sim.ledgers import Ledgers
from tests.sim.lines import Lines
from tests.sim.listeners import Listeners
from tests.sim.logins import Logins
from tests.sim.loop import EPOCH_MS, Clock, World
from tests.sim.machine import Machine, SimChild
from tests.sim.neighbours import Neighbours
from tests.sim.nemesis import BEHIND_SECONDS, FAULTS, Nemesis
from tests.sim.network import Network, Way
from tests.sim.office import OFFICE_KINDS
from tests.sim.operator import Operator
from tests.sim.programs import WORKERS
from tests.sim.progress import Progress
from tests.sim.queues import Queues
from tests.sim.repairs import Repairers
from tests.sim.retries import Retriers
from tests.sim.seats import Buyers
from tests.sim.shape import Options, Shape, add_features, draw
from tests.sim.watchers import Watchers
from tests.sim.znodes import Sessions
from tests.support.thresholds import draw_counter
from tests.unit.raft.invariants import require

CLUSTER = 0xC1
KINDS = {kind.name: kind for kind in (Queues, Consumers, Listeners, Watchers, Ledgers)}
ALL_KINDS = KINDS | {
    kind.name: kind
    for kind in (
        *OFFICE_KINDS,
        Buyers,
        Logins,
        Sessions,
        Backlogs,
        Retriers,
        Repairers,
        ConfigWatchers,
    )
}
SETTLE_SECONDS = 2.0  # most new clusters are serving by then
FAULT_SECONDS_MIN = 0.5
CALM_SECONDS = 0.3  # how long clients run without faults
HEAL_SECONDS = 15.0  # every node must have recovered by then


class Violation(AssertionError):
    """A broken rule, with the seed, the step, the message and the trace that led up to it."""

    def __init__(self, seed: int, step: int, text: str, trace: list[str], options: Options) -> None:
        tail = "\n".join(trace)
        kinds = "" if options.kinds is None else f" --kinds {','.join(options.kinds) or ','}"
        kinds += " --diverges" if options.diverges else ""
        kinds += f" --seconds {options.seconds}" if options.seconds != Options().seconds else ""
        if options.features is not None:
            kinds += f" --features '{','.join(options.features)}'"
        super().__init__(
            f"seed {seed}, step {step}: {text}\n{tail}\n"
            f"replay: python -m tests.sim --replay {seed}{kinds}"
        )
        self.seed = seed
        self.step = step
        self.text = text
        self.trace = trace


@dataclass
class Report:
    """The summary of one simulation."""

    seed: int
    seconds: float = 0.0  # of virtual time
    steps: int = 0
    operations: int = 0
    elections: int = 0
    commits: int = 0
    nodes: int = 0
    hash: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    results: dict[str, int] = field(default_factory=dict)
    trace: list[str] = field(default_factory=list)
    features: frozenset[str] = frozenset()  # without the faults that never struck


class Simulation:
    """Machines, network, clients and faults of one seed."""

    def __init__(self, seed: int, options: Options, shape: Shape | None = None) -> None:
        self.seed = seed
        self.replace_after_seconds = int(seed % 4 == 2)  # 0: silent members stay
        self.options = options
        self.world = World(seed)
        self.shape = shape or draw(Random(seed * 7919 + 17), options, FAULTS, KINDS)
        if options.features != ():
            add_features(self.shape, Random(f"{seed} features"), options.features)
        kinds = [ALL_KINDS[name] for name in self.shape.kinds]
        self.classes = [*dict.fromkeys(kind.machine for kind in kinds if kind.machine)]
        self.release = 1  # the newest that is deployed; see `seats`
        self.lines: deque[tuple[float, int, str, str, tuple[Any, ...]]] = deque(
            maxlen=None if options.trace else options.lines
        )
        self.first_snapshot: snapshot.Meta | None = None
        self.faults: dict[str, int] = {}
        self.wakeups: dict[int, SimChild] = {}
        self.incarnations: dict[int, str] = {}
        self.network = Network(self.world)
        self.network.make_way = self._make_way
        is_tiny = not (IS_COMPILED or os.environ.get(SHIPPED_SIZES))
        self.long_bytes = self.shape.long_bytes if is_tiny else thresholds.long_queue_bytes_min
        self.checks = Checks(self)
        self.network.moved = self.checks.steps.moving.leaves
        self.network.came = self.checks.steps.moving.arrives
        self.machines: dict[str, Machine] = {}
        self.clients = Clients(self)
        self.connections = Lines(self)
        self.kinds = Kinds(self, kinds)
        self.operator = Operator(self)
        self.nemesis = Nemesis(self)
        self.neighbours = Neighbours(self)
        self.diverging = Diverging(self)
        self.progress = Progress(self)
        self.archive = Archive(self)
        self.histories = Histories(self)

    # Tracing

    def log_event(self, who: str, text: str, *details: Any) -> None:
        """Add a line to the trace. It is formatted only if the trace is read."""
        world = self.world
        self.lines.append((world.now, world.steps, who, text, details))

    def count(self, what: str) -> None:
        """Count a fault."""
        self.faults[what] = self.faults.get(what, 0) + 1

    def trace(self) -> list[str]:
        """Return the retained lines of the trace, formatted."""
        return [
            f"{time:10.6f} {step:6} {who:>4}  {text % details if details else text}"
            for time, step, who, text, details in self.lines
        ]

    # Setup

    def make_clock(self) -> Clock:
        """Draw a clock. Half of them run at the fastest or slowest rate allowed."""
        rng, shape = self.world.random, self.shape
        rate = (1.0 + shape.drift) ** min(max(rng.uniform(-1.0, 1.0), -0.5), 0.5)
        return Clock(rate, rng.randint(-shape.skew_ms, shape.skew_ms) if shape.skew_ms else 0)

    def _make_way(self) -> Way:
        rng, shape = self.world.random, self.shape
        return Way(
            False,
            shape.loss,
            shape.repeat,
            shape.overtake,
            shape.delay * rng.uniform(0.5, 1.5),
            shape.jitter * rng.uniform(0.5, 1.5),
            shape.speed and shape.speed * rng.uniform(0.7, 1.5),
        )

    def new_machine(self) -> Machine:
        """A machine with an empty disk."""
        number = len(self.machines) + 1
        machine = Machine(self, str(number), number)
        self.machines[machine.nid] = machine
        return machine

    def found(self) -> None:
        """Create voters that have only the founding entry, or nodes without any files."""
        rng = self.world.random
        for _ in range(self.shape.nodes):
            self.new_machine()
        is_old = not self.shape.features.isdisjoint({"old counters", "old level"})
        if self.shape.founding == "join" and not is_old:
            listing = [(machine.nid, machine.addr) for machine in self.machines.values()]
            for machine in self.machines.values():
                machine.ensemble = listing
                machine.start()
            return
        incarnations = {nid: rng.randint(1, 2**32 - 1) for nid in self.machines}
        members = sorted(
            Member(m.nid, m.addr, incarnations[m.nid], VOTER) for m in self.machines.values()
        )
        membership = Membership(CLUSTER, tuple(members)).encode()

        # An old cluster begins behind an empty snapshot, as a restored one does.
        index = term = int(is_old)
        if "old counters" in self.shape.features:
            index, term = draw_counter(rng), draw_counter(rng)
        if is_old:
            self.first_snapshot = snapshot.Meta(CLUSTER, index, term, EPOCH_MS, membership, {}, 0)
            if "old level" in self.shape.features:  # our machines need level 5
                replayed = rng.randrange(COMPUTED_WRITES, LEVEL_MIN)
                level = rng.choice([replayed, *range(LEVEL_MIN, LEVEL)])
                self.first_snapshot = self.first_snapshot._replace(
                    agreement=Agreement(level).encode(), level=level
                )
            self.checks.rules.begin_after(index)
        entry = Entry.make(KIND_CONFIG, index + 1, term + 1, EPOCH_MS, membership)
        state = HardState(term + 1, "", index)
        for machine in self.machines.values():
            wal, _ = open_wal(
                machine.folder,
                machine.nid,
                cluster=CLUSTER,
                disk=machine.disk,
                incarnation=incarnations[machine.nid],
                segment_bytes=self.shape.segment_bytes,
                ending=names.LOG if is_old else names.WAL,
            )
            if is_old:
                path = snapshot.snapshot_path(machine.folder, machine.nid, EPOCH_MS // 1000, index)
                snapshot.write_snapshot(path, self.first_snapshot, [], machine.disk)
                wal.reset(index, term, state)
            wal.append(state, [entry.record])
            wal.close()
            machine.start()

    # Running

    @contextmanager
    def running(self) -> Iterator[None]:
        """Machines may run inside this block, with the checks on. All of them end with it."""
        with patches.patched(self):
            checks.NOW.append(self.checks)
            try:
                yield
            finally:
                sys.setprofile(None)  # see `surprises`
                self.neighbours.end()
                checks.NOW.pop()
                self.world.harness.die()
                for machine in self.machines.values():
                    machine.discard()

    def run(self) -> Report:
        """Run the whole simulation. Raises the error that broke it."""
        world, shape = self.world, self.shape
        with self.running():
            self.found()
            self.clients.begin(shape.clients, shape.keys, shape.think)
            self.clients.begin_long(shape.value_bytes)
            self.kinds.begin(is_calm=False)
            if shape.features:
                self.progress.begin()
            if shape.kinds:
                self._leave_behind()
            self.nemesis.begin()
            self.histories.begin()
            begin = world.now if shape.features else 0.0
            world.run(max(begin + shape.fault_seconds, world.now + FAULT_SECONDS_MIN))
            self.nemesis.heal()
            self._recover()
            # A new cluster begins a level lower too, if its first leader has missed the founding.
            is_done = world.run(world.now + HEAL_SECONDS, self.operator.has_upgraded)
            require(is_done, "the level rises, and the logs are renamed, once all are back")
            self.operator.check_way_back()
            self.neighbours.end()
            self.nemesis.is_careless = False
            if "bad calls" in shape.features:
                self._recover()  # the last of them may have struck just now
            self.kinds.end()
            if shape.planned:
                self._plan(shape.planned)
                self._recover()
            elif shape.kinds:
                self.kinds.begin(is_calm=True)
                world.run(world.now + CALM_SECONDS)
            self.kinds.end()
            self._finish()
            self.histories.check()
            if shape.features:
                self.progress.trouble_one_node()
                self.progress.is_on = False
                self.archive.check()
            elif (self.options.diverges or self.seed % 4 == 1) and shape.digests != "off":
                self.diverging.play()
                return self.report()
            if self.seed % 4 == 3:
                Distance(self).play()
        return self.report()

    def _leave_behind(self) -> None:
        """Leave a node behind. This comes first: it needs a healthy cluster and blocked clients."""
        world = self.world
        if world.run(SETTLE_SECONDS, self.operator.is_settled):
            world.run(world.now + CALM_SECONDS)
            self.nemesis.leave_behind()
            world.run(world.now + BEHIND_SECONDS + CALM_SECONDS / 2)

    def report(self) -> Report:
        faults = dict(self.faults)
        for what, count in self.network.counts.items():
            faults[what] = faults.get(what, 0) + count
        operations = len(self.clients.history) + self.connections.answered
        return Report(
            self.seed,
            self.world.now,
            self.world.steps,
            operations,
            self.checks.elections,
            len(self.checks.rules.committed),
            len(self.machines),
            self.world.hash,
            faults,
            dict(self.clients.results),
            self.trace() if self.options.trace else [],
            self.shape.features - (features.FAULTS.keys() - faults.keys()),
        )

    def later_start(self, machine: Machine) -> None:
        """Have the supervisor restart a stopped node after a delay."""
        self.nemesis.node_ended(machine)

    def leader(self) -> Machine | None:
        """Return the leader of the newest term, if any."""
        found = [
            machine
            for machine in self.machines.values()
            if machine.raft is not None and machine.raft.role is Role.LEADER
        ]
        return max(found, key=lambda machine: machine.raft.term, default=None)

    def members(self) -> list[Machine]:
        """The machines that belong to the cluster, as its leader knows it."""
        leader = self.leader()
        if leader is None:
            return []
        names = {m.nid: m.incarnation for m in leader.raft.membership.members}
        return [
            machine
            for machine in self.machines.values()
            if machine.nid in names
            and machine.raft is not None
            and machine.raft.incarnation == names[machine.nid]
        ]

    def _recover(self) -> None:
        """After healing every member must answer a write and a read within a bounded time."""
        world = self.world
        deadline = world.now + HEAL_SECONDS
        self.log_event("", "healed")
        if not world.run(world.now + HEAL_SECONDS / 3, self.operator.is_settled):
            self.kinds.rest()  # they may outrun a snapshot of tiny chunks, and the log's short tail
        require(
            world.run(deadline, self.operator.is_settled),
            "a leader and all members back in time after healing",
            self.operator.why(),
        )
        self.clients.asking = False
        self.kinds.rest()  # a node that is far behind might never catch up with them
        world.run(
            min(deadline, world.now + self.shape.answer_seconds + 0.5),
            lambda: not self.clients.pending,
        )
        keys = [key for key, _ in self.clients.keys]
        attempt = 0
        while world.now < deadline:
            attempt += 1
            asked = [
                self.clients.call(machine, None, "get", key, None)
                for machine in self.members()
                for key in keys
            ]
            marks = [
                self.clients.call(machine, None, "set", f"mark{machine.nid}", str(attempt))
                for machine in self.members()
            ]
            done = [*asked, *marks]
            world.run(
                min(deadline, world.now + 3.0),
                lambda done=done: all(each.is_over for each in done),
            )
            if done and all(each.is_ok for each in done) and self.operator.is_settled():
                return
            world.run(world.now + 0.2)
        require(False, "every member serves in time after healing", self.operator.why())

    def _plan(self, event: str) -> None:
        """Check that a planned stop, transfer or removal leaves no client in doubt.

        Skipped where the remaining voters would not be a majority.
        """
        world, clients = self.world, self.clients
        # A write that began on a slow disk can outlast the healing.
        world.run(max(world.now, *(machine.disk_busy_until for machine in self.machines.values())))
        if not self.members():  # the leader is handing over to a node with a higher priority
            require(world.run(world.now + CALM_SECONDS, self.leader), "a handover ends")
        members = self.members()
        if len(members[0].raft.membership.voters) == 2:
            return
        world.run(world.now + CONNECT_SECONDS_MAX + 0.5)  # wait out dials begun during a cut
        clients.go_on()
        self.kinds.begin(is_calm=True)
        world.run(world.now + 0.3)
        before = clients.doubts
        machine = world.random.choice(members)
        self.log_event("", "planned: %s %s", event, machine.nid)
        if event == "stop" or len(members) < 3:
            machine.shut_down()
        elif event == "transfer":
            self.operator.ask(machine, "transfer", "")
        else:
            machine.wants_out = True
            self.operator.ask(machine, "change", "remove", machine.nid, "")
        world.run(world.now + 0.5)
        clients.asking = False
        world.run(world.now + self.shape.answer_seconds + 0.5, lambda: not clients.pending)
        require(clients.doubts == before, "a planned event leaves no client in doubt", event)

    def _finish(self) -> None:
        """Check that all nodes hold the same data, and that the history is linearizable."""
        self.check_same_data()
        self.clients.judge()
        self.kinds.judge()

    def finish_again(self) -> None:
        """Check, after a last fault, that all members serve and that no write was lost."""
        self._recover()
        self.check_same_data()
        self.clients.judge()

    def check_same_data(self) -> None:
        """Check that all nodes apply the whole log, and then hold the same data."""
        world = self.world

        def even() -> bool:
            members = self.members()
            return (
                bool(members) and len({m.service.replica.log.applier.index for m in members}) == 1
            )

        require(world.run(world.now + 5.0, even) or even(), "all nodes apply the whole log")
        members = self.members()
        first = members[0]
        for other in members[1:]:
            require(
                other.service.replica.log.applier.index != first.service.replica.log.applier.index
                or frozen(other.host.store.data) == frozen(first.host.store.data),
                "the same data on every node",
                first.nid,
                other.nid,
                first.host.store.data,
                other.host.store.data,
            )


def frozen(data: dict[Any, Any]) -> dict[Any, Any]:
    """Return the data in a form that can be compared."""
    return {key: freeze(value) for key, value in data.items()}


RUNS: list[int] = []  # the runs since the last garbage collection, which is off during a run
RUNS_PER_COLLECTION = 20


def simulate(seed: int, options: Options | None = None) -> Report:
    """Run one seed. Raises Violation."""
    disabled = logging.root.manager.disable
    collecting = gc.isenabled()
    gc.disable()
    logging.disable(logging.CRITICAL)
    simulation = Simulation(seed, options or Options())
    try:
        return simulation.run()
    except Exception as error:
        text = f"{type(error).__name__}: {error}"
        raise Violation(
            seed, simulation.world.steps, text, simulation.trace(), simulation.options
        ) from error
    finally:
        WORKERS.clear()  # otherwise it would keep the whole run alive
        logging.disable(disabled)
        if collecting:
            gc.enable()
        RUNS.append(seed)
        if len(RUNS) >= RUNS_PER_COLLECTION:
            RUNS.clear()
            gc.collect()
