"""SQL and repairs agree with a dict, through failed writes, expiry, releases and failovers."""

from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Annotated, Any

import pytest

from pyraft_fast import Machine, Stored, Table, converts, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._tools.sql import tables
from pyraft_fast.errors import CommandError, HandlerError
from pyraft_fast.machines._versions.catalog.catalog import entry_of
from pyraft_fast.testing import Cluster
from tests.support.samples import sample
from tests.unit.machines.bench import Bench
from tests.unit.tools.copies import ask, backup, repair, rows, stored

STEPS = 90


@dataclass
class Event:
    tenant: str
    amount: Decimal
    at: datetime
    tags: list[str]


class Ledger(Machine):
    events: Table[int, Event]

    def new(self, *fields: Any) -> Any:
        return Event(*fields)

    @write(since=1)
    def book(self, id: int, tenant: str, amount: Decimal, seconds: int | None) -> datetime:
        self.events.set(id, self.new(tenant, amount, self.now, [*tenant]), keep_expiry=False)
        self.events.expire(id, seconds)
        if tenant == "nobody":
            raise CommandError("undone")
        return self.now

    @write(since=1)
    def cancel(self, id: int) -> None:
        self.events.pop(id, None)


@dataclass
class TaxedEvent:
    customer: Annotated[str, Stored(name="tenant")]
    amount: Decimal
    at: datetime
    tags: list[str]
    tax: int = 19


class TaxedLedger(Ledger, name="ledger"):
    events: Table[int, TaxedEvent]  # type: ignore[assignment]

    def new(self, *fields: Any) -> Any:
        return TaxedEvent(*fields)


class LedgerInCents(TaxedLedger, name="ledger", version=2, earlier=[TaxedLedger]):
    @converts("events")
    def in_cents(old: TaxedEvent) -> TaxedEvent:
        return replace(old, amount=old.amount * 100)


class Model:
    """The same ledger in a dict, beside a cluster."""

    def __init__(self, cluster: Cluster, rng: Random, is_wide: bool) -> None:
        self.cluster, self.rng, self.is_wide = cluster, rng, is_wide
        self.releases: list[Any] = [Ledger, TaxedLedger, LedgerInCents]
        self.events: dict[int, Event] = {}
        self.ends: dict[int, datetime | None] = {}
        self.save()

    def amount(self) -> Decimal:
        digits = 20 if self.is_wide and self.rng.random() < 0.2 else 4
        return Decimal(self.rng.randrange(-(10**digits), 10**digits)).scaleb(-self.rng.randrange(3))

    def book(self) -> None:
        id, tenant = self.rng.randrange(25), self.rng.choice(("ann", "bob", "çé", "nobody"))
        amount, seconds = self.amount(), self.rng.choice((None, None, 15, 45))
        with suppress(CommandError, HandlerError):
            at = self.cluster[self.releases[0]].book(id, tenant, amount, seconds)
            self.events[id] = Event(tenant, amount, at, [*tenant])
            self.ends[id] = seconds and at + timedelta(seconds=seconds)  # type: ignore[assignment]

    def cancel(self) -> None:
        self.cluster[self.releases[0]].cancel(id := self.rng.randrange(25))
        self.events.pop(id, None)

    def pass_time(self) -> None:
        self.cluster.pass_time(10)
        self.events = {id: one for id, one in self.events.items() if self.is_live(self.ends[id])}

    def is_live(self, end: datetime | None) -> bool:
        return end is None or end > self.cluster.now

    def fail_over(self) -> None:
        self.cluster.change_leader()

    def release(self) -> None:
        self.releases.pop(0)
        self.cluster.upgrade(self.releases[0])
        if self.releases[0] is LedgerInCents:
            self.events = {id: replace(e, amount=e.amount * 100) for id, e in self.events.items()}
            self.save()

    def save(self) -> None:
        self.saved = stored(self.cluster, "ledger"), {**self.events}, {**self.ends}

    def correct(self) -> None:
        if self.events:
            id, amount = self.rng.choice([*self.events]), self.amount()
            repair(self.cluster, "set", "ledger", "events", str(id), f'{{"amount": {amount}}}')
            self.events[id] = replace(self.events[id], amount=amount)

    def copy_back(self) -> None:
        source, events, ends = self.saved
        assert repair(self.cluster, "copy", "ledger", "events", source=source)[0] == 0
        for id in events.keys() - self.events.keys():
            if self.is_live(ends[id]):
                self.events[id], self.ends[id] = events[id], ends[id]

    def check(self) -> None:
        path = backup(self.cluster)
        tenant = "tenant" if self.releases[0] is Ledger else "customer"
        found = rows(path, f'SELECT key, {tenant}, amount, "at", tags FROM events')
        assert self.events == {
            id: Event(name, amount, datetime.fromisoformat(at), tags)
            for id, name, amount, at, tags in found
        }

        totals: dict[str, Decimal] = defaultdict(Decimal)
        for event in self.events.values():
            if event.amount > -5:
                totals[event.tenant] += event.amount
        query = (
            f"SELECT sum(amount), {tenant} FROM events WHERE amount > -5 GROUP BY 2 ORDER BY 1, 2"
        )
        assert rows(path, query) == sorted((total, name) for name, total in totals.items())


@pytest.mark.parametrize("seed", sample(1, range(4)))
def test_sql_and_repairs_agree_with_a_dict(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tables, "BATCH_ROWS", 3)
    with Cluster(Ledger) as cluster:
        cluster.upgrade()
        model = Model(cluster, Random(seed), is_wide=seed % 2 == 1)
        steps = [model.cancel, model.pass_time, model.fail_over, model.save, model.correct]
        steps += [model.copy_back, model.check, *[model.book] * 6]
        for number in range(1, STEPS):
            (model.rng.choice(steps) if number % (STEPS // 3) else model.release)()
        model.check()
        assert model.releases == [LedgerInCents] and model.events


def test_sql_is_right_after_each_step_of_a_release(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thresholds, "migrated_items_max", 2)
    bench = Bench(Ledger).migrate()
    bench(lambda m: [m.book(id, "ann", Decimal(id), None) for id in range(7)])
    has_met = set()
    for release in TaxedLedger, LedgerInCents:
        bench = Bench(release, before=bench)
        for words in bench.versions.local_entries(bench.lineage):
            bench.versions.apply(bench.node, words)
            entry = entry_of(bench.store.databases, "ledger")
            has_met |= {name for name in ("converting", "first_defaults") if getattr(entry, name)}
            total = 2100 if entry.version == 2 else 21
            assert ask(bench, "SELECT sum(amount), sum(tax) FROM events") == [(total, 7 * 19)]
    assert has_met == {"converting", "first_defaults"}
