"""The fault "another result": a handler or script gives another result on one, two or all nodes.

It strikes at a random entry, either when the entry first runs or when restarted nodes replay it.
The nodes must notice within a second, and then serve the same data again, although nodes crash and
leaders change meanwhile. No client may have been told a handler's result that is then discarded.
This comes last in a run. In all other runs, and until then, any word of a difference or a repair is
a false alarm.
"""

import re
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._base.limits import SNAPSHOT_CHUNK_BYTES
from pyraft_fast._consensus.transport import snapshots
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.digests.outcomes import SYNC_SECONDS
from pyraft_fast._server.repair.reload import HarmlesslyOverruled
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from pyraft_fast.errors import fatal_errors
from pyraft_fast.future import Future
from tests.sim.clients import WATCH_SECONDS
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

ALARMS: Final = ("data differ from", "has another outcome", "has differed from", "were repaired")
ADVICE: Final = re.compile(r"`redis-cli -h (\S+) -p \d+ (\S+)`")
NOTICE_SECONDS: Final = 1.0  # as docs/troubleshooting.md promises
CALM_SECONDS: Final = 3.0  # for a repair that nothing disturbs
TROUBLE_SECONDS: Final = 1.5  # after the fault, in which other faults begin
AMBUSH_SECONDS: Final = 0.02  # after a declaration, before its snapshot is safe
LONG_SECONDS: Final = 5.0  # an absence that the others do not wait for
WAIT_SECONDS: Final = 15.0
ENTRIES: Final = 12
SCRIPT: Final = "return redis.call('hset', 'drawn', ARGV[1], math.random(1e9))"
DRAWS: Final = {"handler": ("draw",), "script": ("eval", SCRIPT, "0")}
TROUBLES: Final = ("kill", "power", "consensus", "transfer", "absence", "cut")


class Diverging:
    """The fault of one run. `SimHost` gives the victims other random numbers at one entry."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.random = Random(simulation.seed)
        self.members: list[Machine] = []
        self.victims: list[Machine] = []
        self.once: list[Machine] = []  # they get other numbers at their next `draw`
        self.drawn: list[int] = []  # the entries that have drawn random numbers
        self.target = 0  # the one that differs
        self.count = 0  # if not 0, it is the one with this number
        self.struck: float | None = None  # when
        self.noticed: float | None = None
        self.troubles = 0  # faults that have not ended yet
        self.ambushes = 0  # faults that wait for a node to declare its data
        self.advised = 0  # how often the operator had to follow a message
        self.sent = 0  # writes that draw; each stores its number in a field of its own
        self.told: list[tuple[str, Future]] = []  # by field: the handler's answers, and reads

    def other_random(self, machine: Machine, index: int) -> Random | None:
        """Called when a command of entry `index` draws. Each run of the target gets new numbers."""
        if self.victims and index not in self.drawn:
            self.drawn.append(index)
            if len(self.drawn) == self.count:
                self.target = index
        store = machine.host.store  # below its level, only a sample of the entries is compared
        if machine in self.once and (store.outcome.is_on or store.databases.is_digesting):
            self.once.remove(machine)
            machine.log_event("gets another result in entry %d", index)
            self.struck = self.world.now
            return Random(self.random.getrandbits(64))
        if machine not in self.victims or index != self.target:
            return None
        self.struck = self.struck or self.world.now
        machine.log_event("gets another result in entry %d", index)
        return Random(self.random.getrandbits(64))

    def said(self, machine: Machine, text: str) -> None:
        """Called for each line that a node logs, and for the reason why it stops."""
        if any(alarm in text for alarm in ALARMS):
            if self.struck is None:
                self.world.broken(AssertionError(f"Broken: no false alarm ({machine.nid}, {text})"))
            elif machine in self.victims and self.noticed is None:
                self.noticed = self.world.now
        if f"so node {machine.nid} declared" in text and self.ambushes:
            self.ambushes -= 1
            self.troubles += 1
            self.world.harness.after(self.random.random() * AMBUSH_SECONDS, self._trouble, machine)
        if "no node has the declared data" in text:
            self.simulation.count("declared data lost")
        if self.struck is not None and (advice := ADVICE.search(text)):
            # Lost data need a person only if clients may know a handler's result that was in them.
            is_harmless = isinstance(
                machine.service.replica.agreement.stall.error, HarmlesslyOverruled
            )
            if advice[1] == machine.host_ip and is_harmless and "First" not in text:
                self.world.broken(AssertionError(f"Broken: a repair needs no person ({text})"))
            self.world.harness.after(self.random.random(), self._follow, *advice.groups())

    def _follow(self, host: str, command: str) -> None:
        self.advised += 1
        for one in self.members:  # it may have been removed since
            if one.host_ip == host:
                self._send(one, command)
                return

    def strike(self, victims: list[Machine]) -> None:
        """Let these nodes get another result from a handler, while all else goes on."""
        self.members, self.once = self.simulation.operator.machines(), [*victims]
        self.simulation.progress.send(self.random.choice(self.members), "draw", "1")

    def play(self) -> None:
        """Inject the fault into a healthy cluster, and check what follows."""
        simulation, world = self.simulation, self.world
        members = self.members = simulation.members()
        size = min(self.random.choice((1, 2, len(members))), len(members))
        kind = self.random.choice(sorted(DRAWS))
        is_live = len(members) > 1 and self.random.random() < 0.6
        world.run(world.now + WATCH_SECONDS)  # or the fault could strike the SPOP of a late EXEC
        self.victims = self.random.sample(members, size)
        if is_live:
            self.count = self.random.randint(1, ENTRIES)
            self._write(kind)
        else:
            self._replay(kind)
        world.run(world.now + WAIT_SECONDS, lambda: self.struck is not None)
        require(self.struck is not None, "the fault strikes")
        who = "all nodes" if size == len(members) else ("one node", "two nodes")[size - 1]
        simulation.count("another result")
        simulation.count(f"another result on {who} {'live' if is_live else 'in a replay'}")
        is_calm = len(members) == 1 or self.random.random() < 0.35
        self.ambushes = 0 if is_calm else self.random.randint(0, 2)
        for _ in range(0 if is_calm else self.random.randint(0 if self.ambushes else 1, 3)):
            self.troubles += 1
            world.harness.after(self.random.random() * TROUBLE_SECONDS, self._trouble)
        if is_calm:
            # Each chunk takes a thread 2 ms, so 64-byte chunks would take a second for 30 KB.
            snapshots.SNAPSHOT_CHUNK_BYTES = SNAPSHOT_CHUNK_BYTES  # `patched` undoes this
            world.run(self.struck + NOTICE_SECONDS, lambda: self.noticed is not None)
            require(self.noticed is not None, "a node notices that it differs")
        if len(members) > 1:
            self._check_end(kind, is_live, is_calm)
        else:
            require(members[0].fatal, "a single node that differs stops")

    def _send(self, machine: Machine, *words: Any) -> Future:
        future = Future(words)
        if machine.raft is not None:
            machine.call_soon(machine.service.call, Call([*words], 0, future))
            machine.serving.soon(fatal_errors()(machine.service.replica.flush_replies))
        return future

    def _call(self, machine: Machine, *words: Any) -> Any:
        future = self._send(machine, *words)
        self.world.run(self.world.now + NOTICE_SECONDS, future.done)
        return future.value if future.done() else TimeoutError()

    def _write(self, kind: str) -> None:
        """Send writes that draw random numbers, until the fault has struck or there are enough."""
        until = self.world.now + WAIT_SECONDS
        while self.struck is None and len(self.drawn) < ENTRIES and self.world.now < until:
            machine = self.random.choice(self.members)
            self.sent += 1
            field = f"field {self.sent}"
            answer = self._send(machine, *DRAWS[kind], field)
            self.world.run(
                self.world.now + NOTICE_SECONDS,
                lambda: answer.done() or bool(self.struck),  # noqa: B023
            )
            if kind == "handler" and machine.host.store.level >= HANDLER_OUTCOMES:
                reads = [self._send(one, "hget", "drawn", field) for one in self.members]
                self.told += [(field, future) for future in (answer, *reads)]
            self.world.run(self.world.now + self.random.choice((0.001, 0.02)))

    def _check_told(self) -> None:
        """Every number that a client has seen must be stored, unless a person gave that up."""
        stored = self.members[0].host.store.data.get("drawn", {})
        for field, future in () if self.advised else self.told:
            if future.done() and isinstance(future.value, str):
                self.simulation.count("final answer")
                is_kept = stored.get(field) == future.value
                require(is_kept, "no answer is taken back", field, future.value, stored.get(field))

    def _replay(self, kind: str) -> None:
        """Crash the victims after some writes. The fault strikes one that is in no snapshot."""
        world = self.world
        for machine in self.members:
            machine.service.settings.log_max = 10 * ENTRIES + machine.raft.log.last
        world.run(world.now + 0.2)  # for snapshots that are being written
        self._write(kind)
        self.simulation.check_same_data()
        world.run(world.now + 2 * SYNC_SECONDS)
        saved = max(victim.service.replica.log.saving.index for victim in self.victims)
        self.target = self.random.choice([index for index in self.drawn if index > saved])
        for victim in self.victims:
            victim.is_held = len(self.members) == 1
            self.random.choice((victim.kill, victim.lose_power))()
            victim.start()

    def _trouble(self, machine: Machine | None = None) -> None:
        """Disturb the repair, mostly on the leader."""
        simulation = self.simulation
        machine = machine or self.random.choice([simulation.leader(), None])
        machine = machine or self.random.choice(self.members)
        # A healed slow network drops messages in a cut, which its short queues take for progress.
        trouble = self.random.choice(TROUBLES[:-1] if simulation.shape.speed else TROUBLES)
        seconds = 0.0
        simulation.count(f"{trouble} during a repair")
        if trouble == "kill":
            machine.kill()
        elif trouble == "power":
            machine.lose_power()
        elif trouble == "consensus":
            machine.kill_child()
        elif trouble == "transfer" and machine.raft is not None:
            simulation.operator.ask(machine, "transfer", "")
        elif trouble == "absence":
            machine.is_held, seconds = True, self.random.uniform(0.5, LONG_SECONDS)
            machine.kill()
        elif trouble == "cut":
            seconds = self.random.uniform(0.5, LONG_SECONDS)
            self._each_link(machine, simulation.network.cut)
        self.world.harness.after(seconds, self._heal, machine)

    def _each_link(self, machine: Machine, change: Callable[[str, str], None]) -> None:
        for other in self.members:
            if other is not machine:
                change(machine.host_ip, other.host_ip)
                change(other.host_ip, machine.host_ip)

    def _heal(self, machine: Machine) -> None:
        self.troubles -= 1
        self._each_link(machine, self.simulation.network.mend)
        if machine.is_held:
            machine.is_held = False
            machine.start()

    def _is_repaired(self) -> bool:
        if self.troubles or any(one.raft is None or not one.service for one in self.members):
            return False
        replicas = [one.service.replica for one in self.members]
        return self.simulation.operator.is_settled() and all(
            not replica.paths.reader.gate.loading
            and replica.cluster.availability.is_current
            and not replica.checks.monitor.comparer.differing()
            and replica.checks.monitor.comparer.agreed_by_all() >= self.target
            for replica in replicas
        )

    def _check_end(self, kind: str, is_live: bool, is_calm: bool) -> None:
        """All nodes must serve the same data again, and lose no other write."""
        simulation, world, members = self.simulation, self.world, self.members
        is_hopeless = not is_live and len(self.victims) == len(members)
        simulation.clients.go_on()
        world.run(world.now + TROUBLE_SECONDS + LONG_SECONDS, lambda: not self.troubles)
        seconds = CALM_SECONDS if is_calm and is_live else WAIT_SECONDS + 2 * LONG_SECONDS
        require(
            world.run(world.now + seconds, self._is_repaired),
            "nodes that differ serve the same data again",
            simulation.operator.why(),
        )
        stopped = [one.fatal for one in members if one.fatal]
        require(not stopped, "no node stops for one difference", stopped)
        if is_calm:
            require(bool(self.advised) == is_hopeless, "a person decides if every replay differs")
        simulation.finish_again()
        self._check_told()
        repairs = members[0].host.store.databases.repairs.info()
        if is_calm:
            require(repairs["repairs_uncleared"] == is_live, "a repair is on record", repairs)
        if is_calm and is_live:
            voters = {member.nid for member in members[0].raft.membership.voters}
            is_split = 2 * len(voters - {one.nid for one in self.victims}) <= len(voters) > 1
            answer = self._call(members[0], *DRAWS[kind], "again")
            require(("suspended" in str(answer)) == is_split, "a culprit is suspended", answer)
