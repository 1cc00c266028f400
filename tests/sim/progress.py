"""Checks that one node cannot stop writes, and that `status` admits it when they are stuck.

A probe writes through one node after another. If none has succeeded for a while, all nodes are
asked for their INFO, as `pyraft-fast status` does.
"""

import asyncio
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any, Final

from msgspec.msgpack import decode

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.call_watch import POLL_SECONDS
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.machine_writes.driver import BATCH_SLICE_SECONDS
from pyraft_fast._server.time_limits.leader_watch import WARY_SECONDS
from pyraft_fast._server.time_limits.suspects import TIMER_FOR
from pyraft_fast._tools.console import status
from pyraft_fast.errors import fatal_errors
from pyraft_fast.future import Future
from tests.sim.office import Office
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

PROBE_SECONDS: Final = 0.2
STUCK_SECONDS: Final = 4.0  # longer than a forced transfer, and than a report of readiness is fresh
HEALTHY_PROBES_MAX: Final = 5  # in a row, while writes are stuck
TROUBLE_SECONDS: Final = 5.0
BUSY_SECONDS: Final = 1.0  # in which each node always has slow writes under way
NEW_CALLERS: Final = 6  # per node, in a burst and again after it
BURST_SECONDS: Final = 0.03
HOP_SECONDS: Final = 0.005
BAD_TIMER_SECONDS: Final = 2 * Settings.write_seconds_max  # for a verdict and the next attempt
# Two polls to announce a call, and a time slice in which the next leader reads no notes.
UNANNOUNCED_SECONDS: Final = 2 * POLL_SECONDS + BATCH_SLICE_SECONDS
# The longest time without a successful probe, where that is less than STUCK_SECONDS.
OUTAGE_SECONDS: Final = {"hung program": 2.5, "full memory": 1.5}


class Progress:
    """The probe of one run."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation, self.world = simulation, simulation.world
        self.random = Random(f"{simulation.seed} progress")
        # Not drawn from while time passes, so a seed keeps its trouble when the product changes.
        self.choice = Random(f"{simulation.seed} trouble").choice
        self.answered_at = 0.0  # when the probe last succeeded
        self.spared: Machine | None = None  # the node that is in trouble
        self.is_on = False

    def begin(self) -> None:
        self.is_on = True
        self.simulation.connections.spawn(self._probe())

    def send(self, machine: Machine, *words: Any) -> Future:
        """Send a command as the node's own program does."""
        future, service = Future(words), machine.service
        if machine.is_up and machine.port_of_clients is not None:
            machine.call_soon(service.call, Call([*words], 0, future))
            machine.serving.soon(fatal_errors()(service.replica.flush_replies))
        return future

    async def _probe(self) -> None:
        healthy, excused_at = 0, 0.0
        while self.is_on:
            machines = [
                one for one in self.simulation.operator.machines() if one is not self.spared
            ]
            self._write(self.random.choice(machines or [self.spared]))
            if _waits_unseen(self._machines()):
                excused_at = self.world.now
            # A hang takes a few seconds to notice, even if writes had already failed before it.
            hangs = [one.disk_hung_at for one in self._machines()]
            hangs += self.simulation.nemesis.hung_at.values()
            since = max(self.answered_at, excused_at, *hangs)
            is_stuck = self.world.now - since > STUCK_SECONDS
            infos = {one: self.send(one, "info") for one in self._machines() if is_stuck}
            await asyncio.sleep(PROBE_SECONDS)
            healthy = healthy + 1 if is_stuck and _health(infos) == "healthy" else 0
            require(healthy < HEALTHY_PROBES_MAX, "status is not healthy while writes are stuck")

    def _machines(self) -> list[Machine]:
        return self.simulation.operator.machines()

    def _write(self, machine: Machine) -> None:
        """A plain write, and then a machine's, which has to pass the leader's program."""

        def answered(done: Future) -> None:
            if not isinstance(done.value, Exception):
                self.answered_at = self.world.now

        def counted(done: Future) -> None:
            if Office in self.simulation.classes and not isinstance(done.value, Exception):
                self.send(machine, "office.beat").add_done_callback(answered)
            else:
                answered(done)

        self.send(machine, "incr", "beats").add_done_callback(counted)

    # One trouble on a healthy cluster

    def trouble_one_node(self) -> None:
        """Whatever befalls one node of three or more, the others stay up and take writes."""
        simulation, world = self.simulation, self.world
        features, (leader, *others) = simulation.shape.features, self._voters()
        troubles: dict[str, Callable[[Machine, Machine], None]] = {
            "hung program": self._hang, "full memory": self._fill, "bad calls": self._misbehave,
            "nodes differ": self._differ, "timers": self._plan_slow_timers,
        }  # fmt: skip
        names = [name for name in troubles if name in features]
        if len(others) < 2 or not names:
            return
        name = self.choice(names)
        self._wait_for_bad_timers()
        if name == "hung program":  # after a forced transfer, the next one is slower on purpose
            world.run(world.now + 2 * WARY_SECONDS, lambda: not any(map(_is_wary, others)))
        simulation.log_event("", "one trouble: %s", name)
        simulation.count(f"{name} on a healthy cluster")
        starts = {one: one.starts for one in simulation.members()}
        simulation.nemesis.is_careless = True
        for machine in (leader, *others) * 2 if Office in simulation.classes else ():
            self._keep_busy(machine, world.now + BUSY_SECONDS)
            world.run(world.now + 0.01)
        world.run(world.now + STUCK_SECONDS, simulation.operator.is_settled)
        leader, *others = self._voters()  # priorities may have moved the leadership meanwhile
        troubles[name](leader, self.choice(others))
        began = self.answered_at = world.now
        if name == "full memory":
            world.run(began + PROBE_SECONDS)
            # It was elected before it had measured its memory, so it counts as a leader that
            # has filled up, and stays.
            self.spared.is_full = simulation.leader() is not self.spared
        while world.now < began + TROUBLE_SECONDS:
            world.run(world.now + PROBE_SECONDS)
            since = self.answered_at
            if name == "bad calls":  # the call first waits its turn, and so do the probes behind it
                hangs = [at for at in simulation.nemesis.hung_at.values() if at >= began]
                since = max(since, min(hangs, default=began))
            waited = world.now - since
            seconds_max = OUTAGE_SECONDS.get(name, STUCK_SECONDS)
            require(waited < seconds_max, "one node's trouble does not stop the others", name)
        lost = sum(
            one.starts - before + (not one.is_up or one.is_hung) for one, before in starts.items()
        )
        # A known gap: leadership has moved before the first node could announce its call.
        hangs = [at for at in simulation.nemesis.hung_at.values() if at >= began]
        lost -= len(hangs) > 1 and hangs[1] - hangs[0] < UNANNOUNCED_SECONDS
        # In a rollout a follower may run its own bad call while the news is still on its way.
        crashes = [at for at in simulation.nemesis.crashed_at if at >= began]
        lost -= len(crashes) > 1 and crashes[1] - crashes[0] < HOP_SECONDS
        require(
            lost <= (name == "bad calls"), "a bad call costs one node, and nothing else any", name
        )
        simulation.nemesis.is_careless, self.spared = False, None
        simulation.nemesis.heal()
        simulation.finish_again()

    def _wait_for_bad_timers(self) -> None:
        """A timer that still hangs in a child would come back as a second trouble.

        Bad calls are harmless at this point, so its next attempt ends it.
        """
        world, members = self.world, self.simulation.members()
        if not any(map(_tests_timer, members)):
            return
        deadline = world.now + BAD_TIMER_SECONDS
        while any(map(_has_timers, members)):
            require(world.now < deadline, "a timer that has hung runs again")
            world.run(world.now + PROBE_SECONDS)

    def _voters(self) -> list[Machine]:
        """The leader comes first."""
        leader, members = self.simulation.leader(), self.simulation.members()
        voters = {one.nid for one in leader.raft.membership.voters}
        return [leader, *(one for one in members if one is not leader and one.nid in voters)]

    def _keep_busy(self, machine: Machine, until: float) -> None:
        def answered(done: Future) -> None:
            if self.world.now < until and not isinstance(done.value, Exception):
                self._keep_busy(machine, until)

        self.send(machine, "office.beat", "0.02").add_done_callback(answered)

    def _hang(self, leader: Machine, follower: Machine) -> None:
        self.spared = leader
        leader.pause("serving")

    def _fill(self, leader: Machine, follower: Machine) -> None:
        self.spared, follower.is_full = follower, True
        if "priorities" in self.simulation.shape.features:
            self.simulation.connections.dial(follower).send("config", "set", "raft-priority", "9")

    def _misbehave(self, leader: Machine, follower: Machine) -> None:
        how = self.choice(("crash", "crash", "hang", "hang", "read"))
        if how == "read":  # a client takes it from one node to the next
            for seconds, machine in ((0, follower), (1.5, leader)):
                self.world.harness.after(seconds, self._read_and_crash, machine)
            return
        ways = ["misbehave", how, "x"], ["misbehave_later", how, "x", "1"]
        first = self.choice(ways)
        other = ways[1 - ways.index(first)]
        for seconds, words in (0, first), (1.5, first), (3, first), (3.5, other):
            self.world.harness.after(seconds, self.send, follower, f"office.{words[0]}", *words[1:])

    def _read_and_crash(self, machine: Machine) -> None:
        self.simulation.connections.dial(machine).send("office.stumble")

    def _plan_slow_timers(self, leader: Machine, follower: Machine) -> None:
        self.send(follower, "office.misbehave_later", "slow", "slow", "20")

    def _differ(self, leader: Machine, follower: Machine) -> None:
        self.simulation.diverging.strike(self.choice(([follower], self._machines())))
        self.world.harness.after(2.5, self.simulation.diverging.strike, [follower])
        # Some writes queue at the leader before the answers are held, and new ones keep coming.
        for machine in self._machines() if Office in self.simulation.classes else ():
            for seconds_max in (BURST_SECONDS, BUSY_SECONDS / 2) * NEW_CALLERS:
                seconds = self.random.uniform(0, seconds_max)
                self.world.harness.after(seconds, self.send, machine, "office.beat", "0.02")


def _is_wary(machine: Machine) -> bool:
    return machine.is_up and machine.service.replica.machines.leader_watch.is_wary


def _tests_timer(machine: Machine) -> bool:
    trials = machine.service.replica.machines.supervisor.trials.pending if machine.is_up else ()
    return any(call.command.startswith(TIMER_FOR) for call in trials)


def _has_timers(machine: Machine) -> bool:
    """A timer that always raises is kept for good, and does not count."""
    if not machine.is_up:
        return False
    timers = machine.host.store.databases.enter("office.timers").data.values()
    return any("raise" not in decode(timer)["arguments"] for timer in timers)


def _waits_unseen(machines: list[Machine]) -> bool:
    """A known gap: a call on trial makes way only for the writes that have reached the leader.

    If a node's window has no room beside that call, its other writes wait until the trial ends.
    Here a window may hold one batch. With the shipped limits, it takes a write of 2 MiB.
    """
    replicas = [one.service.replica for one in machines if one.is_up and one.service is not None]
    is_on_trial = any(replica.machines.supervisor.trials.running for replica in replicas)
    return is_on_trial and any(replica.paths.proposer.flow.unsent_bytes for replica in replicas)


def _health(answers: dict[Machine, Future]) -> str:
    """What `pyraft-fast status` makes of the nodes that have answered."""
    texts = {one.addr: done.value for one, done in answers.items() if isinstance(done.value, str)}
    infos = {address: status._parse(text) for address, text in texts.items()}
    if not infos:
        return "unavailable"
    address = max(infos, key=lambda at: infos[at]["raft_role"] == "leader")
    found = status.summarize(infos[address], address, [])
    status.add_problems(found, infos)
    return found["health"]
