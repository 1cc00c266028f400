"""Clients of a machine that is migrated twice, while its releases are rolled out and back."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final
from uuid import uuid4

from pyraft_fast import converts
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._index import Total
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast.machines._indexes.indexer import Indexer
from pyraft_fast.machines._indexes.layers import TOP, all_between
from pyraft_fast.machines._versions.jobs import driver, migration_job
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.migrating import migration
from tests.sim.kinds import Client, Kind
from tests.sim.lines import is_doubtful
from tests.unit.machines.seats import EURO, First, OldSeat, Seat, Second, Third

if TYPE_CHECKING:
    from tests.sim.machine import Machine

SEATS: Final = [f"s{number}" for number in range(8)]


class Drawing(Second, name="seats", version=2, earlier=[First]):
    @converts("places", source="seats")
    @staticmethod
    def to_cents(old: OldSeat) -> Seat:
        return Seat(old.euros * 100, uuid4().hex)


class Redrawing(Third, name="seats", version=3, earlier=[Drawing]):
    def migrate(self, version: int) -> None:
        for id, seat in self.places.items():
            self.seats[id] = OldSeat(seat.cents // 100, f"{seat.buyer} {uuid4()}")
        self.places.clear()


RELEASES: Final = {1: First, 2: Drawing, 3: Redrawing}


def small_steps() -> Iterator[tuple[object, str, Any]]:
    """Replacements that migrate one item per step, without real forks and files."""

    def rehearse_here(self: Any, function: Any) -> Any:
        return SimpleNamespace(is_running=False, results=function, close=list)

    def submit_late(self: Any, name: str, step: str, *arguments: Any) -> Iterator[float]:
        yield from [0.1] * (step == "move")  # so that writes meet items that are not moved yet
        yield from submit(self, name, step, *arguments)

    submit = JobContext.submit_as
    yield JobContext, "submit_as", submit_late
    yield migration, "SMALL_BYTES_MAX", 0
    yield migration_job, "PAGE_CPU_SECONDS", 0
    yield thresholds, "switch_items_max", 5
    yield driver, "ITEMS_MAX", 4
    yield JobContext, "fork", rehearse_here
    yield SnapshotScheduler, "save_copy", lambda self, saved, _: self.want(saved, None)


class Buyers(Kind):
    """Adds euros to seats in the unit of whichever release it reaches, and deploys the releases."""

    name = "migrations"

    def begin(self) -> None:
        self.added: Counter[str] = Counter()
        self.unknown: Counter[str] = Counter()
        self.seats = [self.key(seat) for seat in SEATS]
        self.spawn(self._buy())
        if not self.is_calm:
            self.spawn(self._deploy_all())

    async def _buy(self) -> None:
        client = Client(self.lines)
        while await self.think(0.01):
            seat, release = self.random.choice(self.seats), (await client.dial()).machine.release
            version = self.random.randint(max(1, release - 1), release)
            answer = await client.ask(f"seats.add@{version}", seat, EURO[version])
            self.added[seat] += answer is None
            self.unknown[seat] += is_doubtful(answer)
            for machine in self.simulation.operator.machines():
                self._check_indexes(machine)

    def _check_indexes(self, machine: Machine) -> None:
        if not machine.is_up or machine.service is None or machine.service.replica.state.is_loading:
            return
        lineage = machine.host.machines.versions.lineages["seats"]
        for table in (it for one in lineage.releases.values() for it in one.tables.values()):
            for view in table.watchers:
                if isinstance(view, Indexer) and view._is_started and view._steps is None:
                    self.require(_follows_table(view), "an index follows its dict", machine.nid)

    async def _deploy_all(self) -> None:
        """The rollout ends with the faults, and its last release then reaches every node."""
        nemesis, machines = self.simulation.nemesis, self.simulation.operator.machines
        await asyncio.sleep(self.random.uniform(0.8, 1.5))
        while not nemesis.is_over:
            newest = self.simulation.release
            if all(one.release == newest for one in machines()) and self.random.random() < 0.3:
                newest = self.simulation.release = min(newest + 1, max(RELEASES))
            behind = [one for one in machines() if one.release != newest]
            if behind and self.random.random() < 0.85:
                self._deploy(self.random.choice(behind), newest)
            elif self.random.random() < 0.3:
                self._deploy(self.random.choice(machines()), max(1, newest - 1))
            await asyncio.sleep(self.random.uniform(0.05, 0.25))
        while behind := [one for one in machines() if one.release != self.simulation.release]:
            self._deploy(behind[0], self.simulation.release)
            await asyncio.sleep(0.02)

    def _deploy(self, machine: Machine, release: int) -> None:
        if machine.release != release and self.simulation.nemesis.may_strike:
            machine.log_event("gets release %d", release)
            machine.release = release
            if machine.is_up:
                self.random.choice((machine.kill, machine.shut_down))()

    async def settle(self) -> None:
        release = self.simulation.release
        self.cents = await Client(self.lines).read(f"seats.cents@{release}", *self.seats)
        while any(_entry(one).version not in (0, release) for one in self.simulation.members()):
            await asyncio.sleep(0.1)  # `Kinds` limits the time
        if release > 1:
            self.simulation.count("migration")

    def judge(self) -> None:
        for seat, cents in zip(self.seats, self.cents, strict=True):
            is_right = 0 <= cents / 100 - self.added[seat] <= self.unknown[seat]
            self.require(is_right, "a migration keeps every write", seat, cents, self.added[seat])


def _follows_table(view: Indexer) -> bool:
    """Whether the entries and sums are those that decoding all items gives."""
    table = view.table
    seats = {name: table.form.fetch(table.committed_value(name)) for name in dict.keys(table.data)}
    for index in view.indexes:
        wanted = [index.layout.entries(seat, view.end_of(name)) for name, seat in seats.items()]
        if [[entry] for entry in all_between(index.sorted, b"", TOP)] != sorted(wanted):
            return False
        if index.layout.summand is not None:
            index.sorted.add_up(b"", TOP, total := Total(), 1)
            if total.value(False) != sum(seat.cents for seat in seats.values()):
                return False
    return True


def _entry(machine: Machine) -> Any:
    return machine.host.machines.versions.lineages["seats"].entry
