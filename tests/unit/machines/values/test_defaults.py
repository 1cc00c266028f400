"""A stored value reads the same for ever, however defaults, enums and names change."""

from collections import defaultdict
from dataclasses import dataclass, field, make_dataclass
from enum import Enum
from typing import Annotated, Any
from uuid import UUID, uuid4

import msgspec
import pytest
from msgspec import Meta

from pyraft_fast import Index, Machine, Table, converts, read, write
from pyraft_fast._legacy.machines.factories import varies
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._feed.frozen import FrozenItems
from pyraft_fast.machines._versions.serving.completion import fills
from pyraft_fast.machines._versions.serving.steps import step_words
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, release

GENERATED = ("id", UUID, field(default_factory=uuid4))
MADE: list[int] = []
EUROS = ("currency", str, "EUR")


SHAPES = {
    "flat": (lambda one: one, lambda one: one, lambda value: value),
    "optional": (lambda one: one | None, lambda one: one, lambda value: value),
    "list": (lambda one: list[one], lambda one: [one], lambda value: value[0]),
    "dict": (lambda one: dict[int, one], lambda one: {1: one}, lambda value: value[1]),
    "tuple": (lambda one: tuple[int, one], lambda one: (1, one), lambda value: value[1]),
    "union": (lambda one: one | make_dataclass("Other", []), lambda one: one, lambda value: value),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_a_field_keeps_the_default_that_it_came_with(shape: str) -> None:
    hint, wrap, unwrap = SHAPES[shape]
    first = account()
    run = Bench(machine({"t": Table[str, hint(first)], "one": list[hint(first)]})).migrate()
    run(lambda m: (m.t.update(a=wrap(first(5))), m.t.expire("a", 9), m.one.append(m.t["a"])))
    for default in ("EUR", "USD"):
        kind = hint(account(("currency", str, default)))
        run = release(run, {"t": Table[str, kind], "one": list[kind]}).migrate()
        assert run(lambda m: [unwrap(one).currency for one in (m.t["a"], *m.one)]) == ["EUR"] * 2
    assert run(lambda m: m.t.seconds_left("a")) == 9


def test_a_first_default_is_kept_although_the_catalog_was_read_during_a_load() -> None:
    first = Bench(machine({"rate": int}, {"rate": 19})).migrate()
    run = Bench(machine({"rate": int | None}, {"rate": 7}), before=first, level=1)
    assert run.lineage.entry.version == 1  # as INFO does, before the snapshot's level is known
    run.store.agree(first.store.agreement)
    run.versions.examine()
    assert run.directly(lambda m: m.rate) == 19


def test_recording_a_class_runs_none_of_its_factories() -> None:
    """Only the filling is guarded, so one that never ends would hang each leader."""

    def factory():
        return 0

    kind = account(("lot", int, field(default_factory=factory)))
    run = Bench(machine({"t": dict[str, kind]}))

    def counting_factory():
        MADE.append(1)
        return 0

    factory.__code__ = counting_factory.__code__
    assert run.migrate().lineage.entry.schema and not MADE


def half_filled(fields) -> Bench:
    """Release 2 is recorded with `currency="EUR"`, and release 3 has "USD" before any filling."""
    first, second, third = (account(*new) for new in ((), [EUROS], [("currency", str, "USD")]))
    run = Bench(machine(*fields(first)[:2])).migrate()
    run(fields(first)[2])
    run = Bench(machine(*fields(second)[:2]), before=run)
    run.versions.apply(None, next(run.versions.local_entries(run.lineage)))
    run = Bench(machine(*fields(third)[:2]), before=run)
    run.versions.examine()
    return run


@pytest.mark.parametrize("shape", SHAPES)
def test_a_default_that_changes_during_the_filling_reaches_no_old_item(shape: str) -> None:
    hint, wrap, unwrap = SHAPES[shape]

    def fields(kind):
        def put(m):
            m.t.update(a=wrap(kind(5)), b=wrap(kind(6)))
            m.one = [wrap(kind(7))]

        return {"t": dict[str, hint(kind)], "one": list[hint(kind)]}, {}, put

    def currencies(m):
        return [unwrap(one).currency for one in (*m.t.values(), *m.one)]

    run = half_filled(fields)
    assert run.directly(lambda m: unwrap(m.t["b"]).currency) == "EUR"
    table = run.lineage.newest.tables["t"]
    assert unwrap(FrozenItems(table).decode(table.form)["b"]).currency == "EUR"
    run(lambda m: setattr(unwrap(m.t["a"]), "cents", 9))
    assert run.migrate()(currencies) == ["EUR"] * 3
    assert not run.lineage.entry.first_defaults


def test_an_index_has_the_first_default_during_the_filling() -> None:
    def fields(kind):
        body = {"by": Index("t", "currency")} if hasattr(kind, "currency") else {}
        return {"t": dict[str, kind]}, body, lambda m: m.t.update(a=kind(5))

    run = half_filled(fields)
    for _ in "before", "after":
        assert run(lambda m: [len(m.by.keys(low=name)) for name in ("EUR", "USD")]) == [1, 0]
        run.migrate()


def test_records_that_are_stored_by_position_keep_their_first_defaults() -> None:
    def start(before, *fields):
        kind = msgspec.defstruct("Row", [("n", int), *fields], array_like=True)
        return kind, Bench(machine({"t": dict[str, kind]}), before=before)

    first, run = start(None)
    run.migrate()(lambda m: m.t.update(a=first(1)))
    _, run = start(run, ("note", str, "none"), ("vat", int, 19))
    run.versions.apply(None, next(run.versions.local_entries(run.lineage)))
    third, run = start(run, ("note", str, "none"), ("vat", int, 7))
    assert run.migrate()(lambda m: m.t["a"]) == third(1, "none", 19)


class Sparse(msgspec.Struct, omit_defaults=True):
    cents: int
    currency: str = "EUR"


@pytest.mark.parametrize(
    "kind", [Sparse, account(("currency", str, field(default="EUR", init=False)))]
)
def test_a_write_stores_the_defaults_that_msgspec_leaves_out(kind: Any) -> None:
    run = Bench(machine({"t": dict[str, kind], "many": list[kind]}))
    run(lambda m: (m.t.update(a=kind(5)), m.many.append(kind(5))))
    stored = run(lambda m: [m.t.data["a"], m._fields.data["many"]])
    whole = {"cents": 5, "currency": "EUR"}
    assert [*map(msgspec.msgpack.decode, stored)] == [whole, [whole]]


def test_a_generated_default_is_made_once_and_awaited_until_then() -> None:
    first = account()
    old = Bench(machine({"t": dict[str, first]})).migrate()
    old(lambda m: m.t.update(a=first(1), b=first(2)))
    second = account(GENERATED)
    run = Bench(machine({"t": dict[str, second]}, {"by_id": Index("t", "id")}), before=old)
    with pytest.raises(TryAgain, match=r"an item of m.t is still waiting for the default"):
        run.directly(lambda m: m.by_id.keys())
    with pytest.raises(TryAgain, match=r"m.t\['a'\] is still waiting for the default"):
        run.directly(lambda m: m.t["a"])
    ((_, title, items),) = fills(run.lineage.newest, "t")
    written = second(7)
    run(lambda m: m.t.update(b=written))  # between the leader's look and its log entry
    run.versions.apply(run.node, step_words(run.lineage, "migrate", "fill", title, items))
    values = run(lambda m: [*m.t.values()])
    assert values[1] == written
    assert run(lambda m: m.by_id.keys(low=values[0].id, high=values[0].id)) == ["a"]
    assert run.migrate()(lambda m: ([*m.t.values()], m.t.is_incomplete)) == (values, False)


@pytest.mark.parametrize("is_hashed", [True, False])
def test_a_fill_sends_items_once_and_skips_those_that_changed(is_hashed: bool) -> None:
    text = "body " * 200
    first, second = account(("text", str)), account(("text", str), EUROS)
    old = Bench(machine({"t": dict[str, first]})).migrate()
    old(lambda m: m.t.update({name: first(1, text) for name in "abc"}))
    run = Bench(machine({"t": dict[str, second]}), before=old)
    ((_, title, items),) = fills(run.lineage.newest, "t")
    assert repr(items).count(text) == 3
    if not is_hashed:  # logs below level 7 have the old values themselves
        items[1::3] = [run.store.databases.enter(title).data[name] for name in items[::3]]

    run(lambda m: (m.t.update(b=second(7, "new")), m.t.pop("c")))
    run.versions.apply(run.node, step_words(run.lineage, "migrate", "fill", title, items))
    assert run(lambda m: dict(m.t)) == {"a": second(1, text), "b": second(7, "new")}
    assert not any(items for _, _, items in fills(run.lineage.newest, "t"))


def test_a_write_stores_the_generated_default_that_it_sees_or_is_refused() -> None:
    def upgraded(old: Any, new: Any) -> Bench:
        first = Bench(machine({"t": dict[str, old]})).migrate()
        first(lambda m: m.t.update(a=old(1), b=old(2), c=old(3)))
        return Bench(machine({"t": dict[str, new]}, {"get": read(get)}), before=first)

    def get(self: Any) -> str:
        return str(self.t["a"].id)

    run = upgraded(account(), account(GENERATED))
    with pytest.raises(TryAgain, match="still waiting for the default"):
        run(lambda m: m.other(type(m)).get())
    seen = run(lambda m: [one.id for one in m.t.values()])
    assert run.migrate()(lambda m: [one.id for one in m.t.values()]) == seen


def test_migrate_sees_the_generated_defaults_that_are_stored() -> None:
    def migrate(self: Any, version: int) -> None:
        self.ids = [one.id for one in self.t.values()]

    first = account(frozen=True)
    old = Bench(machine({"t": dict[str, first]})).migrate()
    old(lambda m: m.t.update(a=first(1)))
    fields = {"t": dict[str, account(GENERATED, frozen=True)], "ids": list[UUID]}
    run = release(old, fields, {"migrate": migrate})
    assert run.migrate()(lambda m: m.ids == [m.t["a"].id])


@pytest.mark.parametrize(
    ("factory", "is_generated"),
    [(list[int], False), (lambda: ["a"], False), (lambda: set("ab"), False), (uuid4, True),
     (lambda: uuid4().hex, True), (account(GENERATED), True), (Sparse, False)],
)  # fmt: skip
def test_old_levels_judge_a_factory_as_their_releases_did(factory: Any, is_generated: bool) -> None:
    assert varies(factory) is is_generated


@dataclass
class Order:
    item: str
    id: UUID = field(default_factory=uuid4)


@dataclass
class Parcel:
    cents: int
    label: str = ""

    def __post_init__(self) -> None:
        self.cents *= 100
        self.label = self.label or uuid4().hex


class Shop(Machine):
    orders: list[Order]
    parcels: list[Parcel]

    @write
    def add(self, parcel: Parcel, *orders: Order) -> None:
        self.orders += orders
        self.parcels.append(parcel)

    @read
    def all(self) -> tuple[list[Order], list[Parcel]]:
        return self.orders, self.parcels


def test_an_argument_is_completed_before_the_log() -> None:
    with Cluster(Shop) as cluster:  # it compares the nodes, and a replay in another process
        words = ["shop.add", '{"cents": 2}', '{"item": "pen"}', {"item": "ink"}]
        cluster.command(*words)
        cluster.command(*words)
        orders, parcels = cluster[Shop].all()
        assert len({one.id for one in orders}) == 4
        assert [one.cents for one in parcels] == [200, 200]
        cluster.restart()
        assert cluster[Shop].all() == (orders, parcels)


def test_a_logged_argument_that_lacks_a_generated_default_is_refused() -> None:
    words = ["shop.add", '{"cents": 2}', '{"item": "pen"}']
    second = type("Second", (Shop,), {}, name="shop", version=2)
    with pytest.raises(TryAgain, match="crossed an upgrade"):
        Bench(second).command(*words)


def test_a_single_value_that_was_never_set_keeps_its_first_default() -> None:
    fields = {"currency": str, "limit": int, "unused": int}
    old = Bench(machine(fields, {"currency": "EUR", "limit": 1, "unused": 1})).migrate()
    old(lambda m: setattr(m, "limit", 2))
    run = Bench(
        machine({"currency": str, "limit": int}, {"currency": "USD", "limit": 3}), before=old
    )
    run.migrate()
    assert run(lambda m: (m.currency, m.limit)) == ("EUR", 2)
    run(lambda m: setattr(m, "currency", "USD"))
    assert run(lambda m: m.currency) == "USD"


def test_a_single_value_that_was_never_set_may_change_its_type() -> None:
    old = Bench(machine({"limit": int, "n": int}, {"limit": 1})).migrate()
    old(lambda m: setattr(m, "n", 2))
    run = release(old, {"limit": str, "n": int}, {"limit": "none"}).migrate()
    assert run(lambda m: m.limit) == "none"


Before = Enum("Before", "NEW PAID")
Inserted = Enum("Inserted", "NEW CANCELLED PAID")


def paid(level: int = 4) -> Bench:
    run = Bench(machine({"t": dict[str, list[Before]]}), level=level).migrate()
    run(lambda m: m.t.update(a=[Before.PAID]))
    return run


# An attribute that the legacy types forget to set is False when compiled, and raises from source.
@pytest.mark.parametrize(
    "level", [3, 4, pytest.param(4, marks=pytest.mark.from_source, id="4-source")]
)
def test_an_enum_that_is_renumbered_is_refused(level: int) -> None:
    run = release(paid(level), {"t": dict[str, list[Inserted]]})
    run.store.agree(run.store.agreement._replace(level=level))
    with pytest.raises(CommandError, match=r"t\[\]\[\] has PAID stored as 2, but declared as 3; k"):
        run.migrate()


def test_an_enum_that_is_renumbered_without_a_version_is_refused() -> None:
    run = Bench(machine({"t": dict[str, list[Inserted]]}), before=paid())
    run.versions.examine()
    assert "has PAID stored as 2" in run.versions.conflicts()[0]


def test_members_of_an_enum_may_be_renamed_and_appended() -> None:
    members = {"NEW": 1, "SETTLED": 2, "CANCELLED": 3, "PAID": 2}
    run = release(paid(), {"t": dict[str, list[Enum("State", members)]]})
    assert run.migrate()(lambda m: m.t["a"][0].name) == "SETTLED"


def by_name(old: list[Before]) -> list[Inserted]:
    return [Inserted[one.name] for one in old]


def as_new(old: list[Inserted]) -> list[Inserted]:
    return old


def test_a_converter_must_read_an_enum_as_it_was_stored() -> None:
    fields = {"t": dict[str, list[Inserted]]}
    with pytest.raises(CommandError, match=r"as_new does not fit the data: .* has PAID stored as"):
        release(paid(), fields, {"step": converts("t")(as_new)}).migrate()
    run = release(paid(), fields, {"step": converts("t")(by_name)}).migrate()
    assert run(lambda m: m.t["a"]) == [Inserted.PAID]


def test_a_stricter_limit_holds_for_a_stored_value_once_it_changes() -> None:
    first = account()
    fields = {"t": dict[str, make_dataclass("Account", [("cents", Annotated[int, Meta(gt=0)])])]}
    old = Bench(machine({"t": dict[str, first]})).migrate()
    old(lambda m: m.t.update(a=first(0)))
    run = release(old, fields).migrate()
    assert run(lambda m: m.t["a"].cents) == 0
    with pytest.raises(CommandError, match=r"expected a value > 0 in \.cents"):
        run(lambda m: setattr(m.t["a"], "cents", -1))
    run(lambda m: setattr(m.t["a"], "cents", 1))


def test_a_key_cannot_gain_a_field() -> None:
    first = account(frozen=True)
    old = Bench(machine({"t": dict[first, int]})).migrate()
    old(lambda m: m.t.update({first(1): 1}))
    with pytest.raises(CommandError, match=r"t\.keys\(\)\.more is new, but keys are stored"):
        release(old, {"t": dict[account(("more", int, 0), frozen=True), int]}).migrate()


def test_state_that_no_machine_claims_is_reported() -> None:
    assert not Bench(Shop, before=Bench(machine({"n": int})).migrate()).versions.warnings()
    (warning,) = Bench(Shop, before=paid()).versions.warnings()
    assert "state of a machine 'm', which this program does not have" in warning


def test_the_items_of_a_defaultdict_do_not_share_what_its_factory_returns() -> None:
    shared = []

    class Patients(Machine):
        allergies: defaultdict[str, list[str]] = defaultdict(lambda: shared)  # noqa: RUF012

        @write
        def add(self, patient: str, allergy: str) -> list[str]:
            self.allergies[patient].append(allergy)
            return self.allergies[patient]

    with Cluster(Patients) as cluster:
        assert [cluster[Patients].add(*pair) for pair in ("ax", "by")] == [["x"], ["y"]]


def test_a_mutable_default_of_a_parameter_does_not_outlast_a_command() -> None:
    class Tags(Machine):
        @write
        def add(self, tag: str, tags: list[str] = [], *, more: set[str] = set()):  # noqa: B006
            tags.append(tag)
            more.add(tag)
            return [*tags, *more]

        @write
        def add_through_self(self, tag: str):
            return self.add(tag)

    class Posts(Machine):
        @write
        def tag(self, tag: str):
            return self.other(Tags).add(tag)

    with Cluster(Tags, Posts) as cluster:
        assert [cluster[Posts].tag(tag) for tag in "pq"] == [["p", "p"], ["q", "q"]]
        assert [cluster[Tags].add_through_self(tag) for tag in "xy"] == [["x", "x"], ["y", "y"]]
        assert [cluster.command("tags.add", tag) for tag in "ab"] == [["a", "a"], ["b", "b"]]
        assert cluster[Tags].add("c", ["x"]) == ["x", "c", "c"]


def test_only_old_levels_read_a_factorys_default_before_it_is_stored() -> None:
    def upgraded(level: int, added: Any) -> Bench:
        first = account()
        old = Bench(machine({"t": dict[str, first]}), level=level).migrate()
        old(lambda m: m.t.update(a=first(1)))
        return Bench(machine({"t": dict[str, account(added)]}), before=old, level=level)

    roles = "roles", list[str], field(default_factory=lambda: ["user"])
    assert upgraded(6, roles).directly(lambda m: m.t["a"].roles) == ["user"]
    for level, added in (6, GENERATED), (7, roles):
        with pytest.raises(TryAgain, match="still waiting for the default"):
            upgraded(level, added).directly(lambda m: m.t["a"])
