"""A migration misreads nothing, and nothing is deleted while a release can still be rolled back."""

import logging
from collections import defaultdict
from dataclasses import astuple, dataclass, field
from enum import Enum
from typing import Annotated
from uuid import UUID, uuid4

import pytest

from pyraft_fast import Leases, Stored, converts, read, write
from pyraft_fast._store import ttl_pause
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.jobs.forked import ForkedJob
from pyraft_fast.machines._versions.jobs.local import StoppedLoop
from pyraft_fast.testing import Cluster
from tests.support.thresholds import using
from tests.unit.machines.bench import Bench, machine
from tests.unit.server.fake import eventually

State, ShiftedState = Enum("State", "NEW PAID"), Enum("State", "NEW HELD PAID")


@dataclass
class Customer:
    visits: int
    phone: str = ""


@dataclass
class Visitor:
    visits: int


@dataclass(frozen=True)
class Member:
    visits: int
    id: Annotated[UUID, Stored(name="id")] = field(default_factory=uuid4)


@pytest.fixture(params=[2000, 1], ids=["small", "large"])
def any_size(request):
    with using({"migrated_items_max": request.param}):
        yield


def holding(kind, value, level=10):
    bench = Bench(machine({"t": dict[int, kind]}), level=level).migrate()
    bench(lambda m: m.t.update({1: value, 2: value}))
    return bench


def class_of(bench):
    return bench.lineage.newest.shape.kind


def release(old, fields, source="", body=(), **options):
    """The next version, whose `migrate` runs `source`."""
    body = {"migrate": lambda m, version: exec(source, {"m": m})} if source else body
    return Bench(machine(fields, body, version=2, earlier=[class_of(old)], **options), before=old)


def times_100(old: int) -> int:
    return 100 * old


def visiting(old: Customer) -> Visitor:
    return Visitor(*astuple(old)[:1])


@pytest.mark.parametrize(
    ("body", "drops"),
    [
        ({}, []),
        ({}, ["t[].phone"]),
        ({}, ["notes"]),
        ({"step": converts("t")(visiting)}, ["t[].phone"]),
        ({"migrate": lambda m, version: list(m.t)}, []),
    ],
)
def test_a_migration_needs_the_class_of_the_stored_version(any_size, body, drops):
    old, fields = holding(Customer, Customer(9)), {"t": dict[int, Visitor]}
    with pytest.raises(CommandError, match=r"lacks that class.*earlier="):
        Bench(machine(fields, body, version=2, drops=drops), before=old).migrate()
    assert release(old, fields, body=body, drops=drops).migrate().lineage.version == 2


def test_a_second_attempt_must_say_whether_its_migrate_runs_again():
    bench = holding(int, 9)
    euros = class_of(bench)

    class Cents(euros, name="m", version=2, earlier=[euros]):
        def migrate(self, version):
            self.t[1] *= 100

    class Back(euros, name="m", version=3, earlier=[Cents]):
        def migrate(self, version):
            self.t[1] //= 100

    class Again(Cents, name="m", version=4, earlier=[Back]): ...

    class Advised(Cents, name="m", version=4, earlier=[Back]):
        def migrate(self, version):
            super().migrate(version)

    with pytest.raises(CommandError, match=r"super\(\).migrate"):
        Bench(Again, before=bench).migrate()
    assert Bench(Advised, before=bench).migrate()(lambda m: m.t[1]) == 900


@pytest.mark.parametrize(
    ("declared", "source"),
    [
        (dict[int, ShiftedState], "m.names = [state.name for state in m.t.values()]"),
        (dict[int, ShiftedState], "try: m.names = [m.t[1].name]\nexcept: pass"),
        (dict[int | str, State], "m.names = [repr(key) for key in m.t]"),
    ],
)
def test_migrate_reads_a_field_only_with_its_stored_type(any_size, declared, source):
    old = holding(State, State.PAID)
    fields = {"t": declared, "names": list[str]}
    with pytest.raises(CommandError, match=r"would misread.*its stored type"):
        release(old, fields, source, drops=["t"]).migrate()

    advised = release(old, fields | {"t": dict[int, State]}, source, drops=["t"])
    assert advised.migrate()(lambda m: m.names[0]) in ("PAID", "1")
    assert release(old, fields, "m.t.clear()").migrate()(lambda m: len(m.t)) == 0


def test_a_bare_except_does_not_hide_a_large_table(any_size):
    fields = {"t": dict[int, int], "u": dict[int, int]}
    new = release(holding(int, 9), fields, "try: m.u.update(m.t)\nexcept: pass", drops=["t"])
    assert new.migrate()(lambda m: m.u.copy()) == {1: 9, 2: 9}


@pytest.mark.parametrize("has_converter", [True, False])
def test_a_test_cluster_migrates_thousands_of_items(has_converter):
    def migrate(self, version):
        self.t.update(dict.fromkeys(self.t, 900))

    def fill(self) -> None:
        self.t.update(dict.fromkeys(range(2500), 9))

    def total(self) -> int:
        return sum(self.t.values())

    body = {"step": converts("t")(times_100)} if has_converter else {"migrate": migrate}
    old = machine({"t": dict[int, int]}, {"fill": write(fill)})
    new = machine({"t": dict[int, int]}, body | {"total": read(total)}, version=2, earlier=[old])
    with Cluster(old) as cluster:
        cluster[old].fill()
        cluster.upgrade(new)
        assert cluster[new].total() == 2500 * 900


def test_a_converter_does_not_excuse_other_keys():
    body = {"step": converts("t")(times_100)}
    with pytest.raises(CommandError, match=r"t\.keys\(\).*keep t as it was"):
        release(holding(int, 9), {"t": dict[int | str, int]}, body=body).migrate()


def test_drops_never_deletes_what_migrate_has_stored(any_size):
    old, fields = holding(int, 9), {"t": dict[str, str]}
    with pytest.raises(CommandError, match=r"take it out of `drops`, and call self.t.clear"):
        release(old, fields, "m.t['may'] = 'a'", drops=["t"]).migrate()
    advised = release(old, fields, "m.t.clear(); m.t['may'] = 'a'; m.t.copy()")
    assert advised.migrate()(lambda m: m.t.copy()) == {"may": "a"}


def test_a_new_key_in_a_dropped_dict_is_refused_even_with_a_zero(any_size):
    with pytest.raises(CommandError, match="take it out of `drops`"):
        release(holding(int, 9), {"t": dict[int, int]}, "m.t[3] = 0", drops=["t"]).migrate()


@pytest.mark.parametrize(("kind", "source"), [(dict, "m.t[1] = 0"), (defaultdict, "m.t[3]")])
def test_migrate_may_reset_or_look_up_an_item_of_a_dropped_dict(kind, source):
    new = release(holding(int, 9), {"t": kind[int, int]}, source, drops=["t"])
    assert new.migrate()(lambda m: len(m.t)) == 0


def test_a_failed_migration_changes_no_stored_byte(any_size):
    old = holding(Customer, Customer(1, "111"))
    fields = {"t": dict[int, Member], "ids": Annotated[list[UUID], Stored(name="ids")]}
    source = "m.ids = [m.t[k].id for k in m.t]"
    new = release(old, fields, f"{source}; 1 / 0", drops=["t[].phone"])
    with pytest.raises(CommandError, match="ZeroDivisionError"):
        new.migrate()
    assert new(lambda m: dict(m.t.data)) == old(lambda m: dict(m.t.data))

    new = release(old, fields, source, drops=["t[].phone"]).migrate()
    assert new(lambda m: m.ids == [member.id for member in m.t.values()])
    assert new(lambda m: b"phone" not in m.t.data["1"])


@pytest.mark.parametrize(("level", "was_removed"), [(9, False), (10, False), (10, True)])
def test_a_canary_drops_nothing(level, was_removed):
    old = holding(Customer, Customer(1, "111"), level)
    fields = {"t": dict[int, Visitor]}
    if was_removed:
        old = Bench(machine(fields), before=old).migrate()
    canary = Bench(machine(fields, drops=["t[].phone"]), before=old, level=level)
    assert canary.lineage.newest.code != old.lineage.newest.code, "or it would pass for everybody's"

    canary(lambda m: setattr(m.t[1], "visits", 2))
    assert canary(lambda m: b"phone" in m.t.data["1"])
    assert canary.migrate()(lambda m: b"phone" not in m.t.data["1"])


@pytest.mark.parametrize("source", ["list(m.t)", "for id in m.t: m.t[id].visits += 1"])
def test_a_lease_outlasts_a_migration_that_refuses_its_renewals(monkeypatch, source):
    fields = {"t": Leases[int, Visitor], "u": dict[int, int]}
    old = Bench(machine(fields)).migrate()
    old(lambda m: [(m.t.update({id: Visitor(0)}), m.t.expire(id, 1)) for id in range(20)])
    new = release(old, fields, f"{source}\nm.u.update(dict.fromkeys(m.t, 1))")
    monkeypatch.setattr(StoppedLoop, "time", lambda _: new.store.now_ms / 1000)
    began_ms = new.store.now_ms

    with using({"migrated_items_max": 1}):
        for words in new.versions.local_entries():
            new.store.now_ms += 200 if new.lineage.entry.is_frozen else 0
            new.versions.apply(new.node, words)
    assert new.store.now_ms - began_ms > 4000
    assert new(lambda m: all(1 <= m.t.seconds_left(id) <= 2.5 for id in range(20)))


@pytest.mark.parametrize("renews", [False, True])
@pytest.mark.parametrize(("kind", "seconds"), [(Leases, 15), (dict, 10)])
def test_an_outage_pauses_moved_items_if_they_are_leases(any_size, renews, kind, seconds):
    old = Bench(machine({"t": Leases[int, int]})).migrate()
    old(lambda m: (m.t.update({1: 1, 2: 2}), m.t.expire(1, 10)))
    body = {"step": converts("u", source="t")(times_100)}
    if renews:
        body["migrate"] = lambda m, version: m.u.expire(2, 10)
    new = release(old, {"u": kind[int, int]}, body=body).migrate()

    ttl_pause.pause(new.store.databases, 5000, goes_on=False)
    assert new(lambda m: m.u.seconds_left(1)) == seconds


def test_a_large_migrate_that_has_failed_freezes_again_only_once_it_works():
    new = release(holding(int, 0), {"t": dict[int, int]}, "for id in m.t: m.t[id] = 6 // m.t[id]")

    def retry():
        for words in new.versions.local_entries():
            new.versions.apply(new.node, words)
            assert not new.lineage.entry.is_frozen

    with using({"migrated_items_max": 1}):
        for attempt in (new.migrate, retry):
            with pytest.raises(CommandError, match="ZeroDivisionError"):
                attempt()
        new(lambda m: m.t.update({1: 2, 2: 3}))
        assert new.migrate()(lambda m: m.t.copy()) == {1: 3, 2: 2}


def test_warnings_from_a_child_reach_the_log(tmp_path, caplog):
    def work():
        logging.getLogger("shop").warning("order %d has no price", 7)
        return ["done"]

    child = ForkedJob(work, str(tmp_path))
    eventually(lambda: not child.is_running)
    assert list(child.results()) == ["done"]
    child.close()
    assert [record[1:] for record in caplog.record_tuples] == [
        (logging.WARNING, "shop: order 7 has no price")
    ]
