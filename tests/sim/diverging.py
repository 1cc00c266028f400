"""The fault "another result": one node's handler or script gives another result, once.

It strikes at a random entry, either when the entry first runs or when a restarted node replays it.
The node must notice within a second. This comes last in a run, because nodes stop for good. In all
other runs, and until then, any word of a difference is a false alarm.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._commands.state import rules
from pyraft_fast._server.clients.calls import Call
from pyraft_fast._server.divergence.outcomes import SYNC_SECONDS
from pyraft_fast.future import Future
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

ALARMS: Final = ("data differ from", "has differed from", "has another outcome")
NOTICE_SECONDS: Final = 1.0  # as docs/guarantees.md promises
WAIT_SECONDS: Final = 15.0
ENTRIES: Final = 12
SCRIPT: Final = "return redis.call('hset', 'drawn', ARGV[1], math.random(1e9))"
DRAWS: Final = {"handler": ("draw",), "script": ("eval", SCRIPT, "0")}


class Diverging:
    """The fault of one run. `SimHost` gives the victim other random numbers at one entry."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.random = Random(simulation.seed)
        self.victim: Machine | None = None
        self.drawn: list[int] = []  # the entries in which the victim has drawn random numbers
        self.is_due: Callable[[int], bool] = lambda index: False
        self.struck: float | None = None  # when
        self.noticed: float | None = None

    def strikes(self, machine: Machine, index: int) -> bool:
        """Called when a command of entry `index` draws random numbers."""
        if machine is not self.victim or self.struck is not None:
            return False
        self.drawn.append(index)
        if self.is_due(index):
            self.struck = self.world.now
            machine.log_event("gets another result in entry %d", index)
        return self.struck is not None

    def said(self, machine: Machine, text: str) -> None:
        """Called for each line that a node logs, and for the reason why it stops."""
        if any(alarm in text for alarm in ALARMS):
            if self.struck is None:
                self.world.broken(AssertionError(f"Broken: no false alarm ({machine.nid}, {text})"))
            elif machine is self.victim and self.noticed is None and ALARMS[1] not in text:
                self.noticed = self.world.now

    def play(self) -> None:
        """Inject the fault into a healthy cluster, and check what follows."""
        members = self.simulation.members()
        voters = len(members[0].raft.membership.voters)
        victim = self.random.choice(members)
        kind = self.random.choice(sorted(DRAWS))
        is_live = voters > 1 and self.random.random() < 0.5
        self._upgrade(members)
        self.victim = victim
        for machine in members:
            machine.is_held = True
        if is_live:
            count = self.random.randint(1, ENTRIES)
            self.is_due = lambda index: len(self.drawn) == count
            self._write(members, kind)
        else:
            self._replay(members, victim, kind)
        self.world.run(self.world.now + WAIT_SECONDS, lambda: self.struck is not None)
        require(self.struck is not None, "the fault strikes", victim.nid)
        self.simulation.count("another result")
        self.simulation.count(f"another result of a {kind} {'live' if is_live else 'in a replay'}")
        self.world.run(self.struck + NOTICE_SECONDS, lambda: self.noticed is not None)
        require(self.noticed is not None, "a node notices that it differs", victim.nid)
        if len(members) > 1 or kind == "script":
            self._check_end(members, victim, is_live, voters)

    def _upgrade(self, members: list[Machine]) -> None:
        def is_upgraded() -> bool:
            return all(one.host.store.level >= rules.OUTCOMES for one in members)

        for _ in range(int(WAIT_SECONDS)):
            self._call(members[0], "raft.upgrade")
            if self.world.run(self.world.now + 1.0, is_upgraded):
                return
        require(False, "RAFT.UPGRADE raises the level")

    def _call(self, machine: Machine, *words: Any) -> Any:
        future = Future(words)
        if machine.is_up:
            machine.serving.soon(machine.service.call, Call([*words], 0, future))
            machine.serving.soon(machine.service.shard.settle)
            self.world.run(self.world.now + NOTICE_SECONDS / 2, future.done)
        return future.value if future.done() else None

    def _write(self, members: list[Machine], kind: str) -> None:
        """Send writes that draw random numbers, until the fault has struck or there are enough."""
        until = self.world.now + WAIT_SECONDS
        while self.struck is None and len(self.drawn) < ENTRIES and self.world.now < until:
            self._call(self.random.choice(members), *DRAWS[kind], str(len(self.drawn)))
            self.world.run(self.world.now + self.random.choice((0.001, 0.02)))

    def _replay(self, members: list[Machine], victim: Machine, kind: str) -> None:
        """Crash the victim after some writes. The fault strikes one that is in no snapshot."""
        for machine in members:
            machine.service.shard.settings.log_max = 10 * ENTRIES + machine.raft.log.last
        self.world.run(self.world.now + 0.2)  # for snapshots that are being written
        self._write(members, kind)
        self.world.run(self.world.now + 2 * SYNC_SECONDS)
        replayed = [index for index in self.drawn if index > victim.service.shard.saving.index]
        self.random.choice((victim.kill, victim.lose_power))()
        target = self.random.choice(replayed)
        self.is_due = lambda index: index == target
        victim.start()

    def _check_end(
        self, members: list[Machine], victim: Machine, is_live: bool, voters: int
    ) -> None:
        """The victim must stop or get the others' data, and a majority must go on."""
        world = self.world
        others = [machine for machine in members if machine is not victim]
        if is_live:
            require(victim.service.shard.gate.loading, "a node that differs answers nobody")
            world.run(world.now + 2 * NOTICE_SECONDS)
            require(not victim.is_up, "a node that differs stops", victim.nid)
            if voters > 2:
                stopped = [machine.nid for machine in others if not machine.is_up]
                require(not stopped, "only the node that differs stops", stopped)
        elif others:
            require(victim.service.shard.gate.loading, "a node that differs answers nobody")
            world.run(world.now + WAIT_SECONDS, self.simulation.operator.is_settled)
            require(self.simulation.operator.is_settled(), "the node gets the others' data")
            self.simulation.check_same_data()
        elif not victim.host.store.outcome.has_handlers:
            require(not victim.is_up, "a single node that differs stops")
