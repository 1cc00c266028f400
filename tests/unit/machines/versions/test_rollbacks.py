"""The data of a field that a rollback has left behind keep their meaning in later releases."""

from enum import Enum
from typing import Annotated, Any

import pytest

from pyraft_fast import Stored, Timers, converts, write
from pyraft_fast.errors import CommandError, TryAgain
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account

KEPT = {"bills": dict[str, int]}
BOTH = {**KEPT, "invoices": dict[str, int]}
OLD = Enum("OLD", "BOOKED CANCELLED")
NEW = Enum("NEW", "BOOKED PAID CANCELLED")


def deployed(before: Bench | None, fields: dict[str, Any], body: Any = (), **options: Any) -> Bench:
    return Bench(machine(fields, body, **options), before=before).migrate()


def migrated(before: Bench, fields: dict[str, Any], body: Any = (), **options: Any) -> Bench:
    earlier = [before.lineage.newest.shape.kind]
    return deployed(before, fields, body, version=2, earlier=earlier, **options)


def rolled_back(fields: dict[str, Any], fill: Any, body: Any = ()) -> Bench:
    first = deployed(None, KEPT)
    first(lambda m: m.bills.update(old=5))
    second = deployed(first, fields, body)
    second(fill)
    return deployed(second, KEPT)


@pytest.fixture
def first() -> Bench:
    return rolled_back(BOTH, lambda m: m.invoices.update(new=8))


def to_cents(field: str, source: str | None = None) -> dict[str, Any]:
    def convert(old: int) -> int:
        return old * 100

    return {"convert": converts(field, source=source)(staticmethod(convert))}


def test_a_move_does_not_replace_them(first: Bench) -> None:
    with pytest.raises(CommandError, match="would overwrite the data in invoices"):
        migrated(first, BOTH, to_cents("invoices", "bills"))


def test_a_migration_must_declare_convert_or_drop_them(first: Bench) -> None:
    advice = r"declare it again, carry it over with @converts, or .* drops=\['invoices'\]"
    with pytest.raises(CommandError, match=advice):
        migrated(first, KEPT)
    with pytest.raises(CommandError, match="is stored as int, but declared as str"):
        migrated(first, {**KEPT, "invoices": dict[str, str]})
    kept = migrated(first, BOTH, accepts=["old values of invoices"])
    assert kept(lambda m: m.invoices.copy()) == {"new": 8}
    assert migrated(first, BOTH, to_cents("invoices"))(lambda m: m.invoices.copy()) == {"new": 800}
    dropped = migrated(first, KEPT, drops=["invoices"])
    assert deployed(dropped, BOTH, version=2)(lambda m: m.invoices.copy()) == {}


def test_dropping_them_spares_a_new_field_with_their_name(first: Bench) -> None:
    apart = {**KEPT, "invoices": Annotated[dict[str, str], Stored(name="invoices2")]}
    second = deployed(first, apart)
    second(lambda m: m.invoices.update(live="paid"))
    third = migrated(second, apart, drops=["invoices"])
    assert third(lambda m: m.invoices.copy()) == {"live": "paid"}


def test_drops_refuses_the_attribute_of_a_renamed_field(first: Bench) -> None:
    renamed = {"paid": Annotated[dict[str, int], Stored(name="bills")]}
    with pytest.raises(CommandError, match="paid is 'bills' there"):
        migrated(first, renamed, drops=["paid", "invoices"])
    assert migrated(first, renamed, drops=["bills", "invoices"])(lambda m: len(m.paid)) == 0


def test_they_can_be_moved_and_nothing_is_said_to_stay(first: Bench) -> None:
    after = migrated(first, {**KEPT, "cents": dict[str, int]}, to_cents("cents", "invoices"))
    assert after(lambda m: m.cents.copy()) == {"new": 800}
    assert after.versions.warnings() == []


def test_the_source_of_a_move_needs_no_converter_of_its_own() -> None:
    kind = account()

    def convert(old: kind) -> kind:
        return old

    body = {"convert": converts("b", source="a")(staticmethod(convert))}
    first = Bench(machine({"a": dict[str, kind]})).migrate()
    first(lambda m: m.a.update(x=kind(1)))
    second = migrated(first, {"a": dict[str, kind], "b": dict[str, kind]}, body)
    assert second(lambda m: m.b["x"].cents) == 1


def test_their_timers_neither_pass_a_migration_nor_get_other_parameters() -> None:
    timed = {**KEPT, "timers": Timers}

    def charge(self, euros: int, days: int) -> None: ...

    def swapped(self, days: int, euros: int) -> None: ...

    body = {"charge": write(charge)}
    first = rolled_back(timed, lambda m: m.timers.after(60).charge(5, 1), body)
    with pytest.raises(CommandError, match="timers is stored, but no longer declared"):
        migrated(first, KEPT, body)
    with pytest.raises(CommandError, match="wait for 'charge' of version 1"):
        migrated(first, timed, body, accepts=["old values of timers"])
    with pytest.raises(CommandError, match="has euros stored as argument 1"):
        deployed(first, timed, {"charge": write(swapped)}, accepts=["old values of timers"])
    assert deployed(first, timed, body)(lambda m: len(m.timers)) == 1


def test_their_enum_cannot_come_back_with_other_numbers() -> None:
    first = rolled_back({**KEPT, "t": dict[str, OLD]}, lambda m: m.t.update(a=OLD.CANCELLED))
    for deploy in deployed, migrated:
        with pytest.raises(CommandError, match="may hold CANCELLED as 2"):
            deploy(first, {**KEPT, "t": dict[str, NEW]})
    longer = Enum("Longer", "BOOKED CANCELLED PAID")
    assert (
        deployed(first, {**KEPT, "t": dict[str, longer]}, accepts=["old values of t"])(
            lambda m: m.t["a"]
        ).name
        == "CANCELLED"
    )


def test_neither_can_that_of_a_field_of_a_record_until_it_is_dropped() -> None:
    short, old, new = account(), *(account(("state", kind | None, None)) for kind in (OLD, NEW))
    second = deployed(deployed(None, {"t": dict[str, short]}), {"t": dict[str, old]})
    second(lambda m: m.t.update(a=old(1, OLD.CANCELLED)))
    first = deployed(second, {"t": dict[str, short]})
    with pytest.raises(CommandError, match="may hold CANCELLED as 2"):
        deployed(first, {"t": dict[str, new]})
    dropped = deployed(first, {"t": dict[str, short]}, drops=["t[].state"])
    assert deployed(dropped, {"t": dict[str, new]})(lambda m: m.t["a"]) == new(1)


def test_a_dict_that_comes_back_with_fewer_fields_keeps_the_types_of_the_others() -> None:
    short, long = account(), account(("note", str, ""))
    second = deployed(deployed(None, {"t": dict[str, short]}), {"t": dict[str, long]})
    second(lambda m: m.t.update(a=long(1, "7")))
    first = deployed(deployed(second, {}), {"t": dict[str, short]})
    with pytest.raises(CommandError, match="still holds the str of a removed field"):
        deployed(first, {"t": dict[str, account(("note", int, 0))]})


def test_an_enums_fallback_replaces_a_newer_member_only_where_it_is_changed() -> None:
    class Older(Enum):
        BOOKED = 1

        @classmethod
        def _missing_(cls, value):
            return cls.BOOKED

    old, new = account(("state", Older), ("fax", str, "")), account(("state", OLD))
    first = deployed(None, {"t": dict[str, old], "states": list[Older]})
    newer = {"t": dict[str, new], "states": list[OLD]}
    second = deployed(first, newer)
    second(lambda m: m.t.update(seen=new(1, OLD.CANCELLED), paid=new(1, OLD.CANCELLED)))
    second(lambda m: m.states.append(OLD.CANCELLED))
    first = deployed(second, {"t": dict[str, old], "states": list[Older]})  # which fills in `fax`
    assert first(lambda m: (m.t["seen"].state, m.states)) == (Older.BOOKED, [Older.BOOKED])
    first(lambda m: setattr(m.t["paid"], "cents", 2))
    assert deployed(first, newer)(lambda m: (m.t.copy(), m.states)) == (
        {"seen": new(1, OLD.CANCELLED), "paid": new(2, OLD.CANCELLED)},
        [OLD.CANCELLED],
    )


@pytest.mark.parametrize(
    ("kind", "before", "after"),
    [
        (int | bool, 1, True),
        (list[int | float], [1], [1.0]),
        (dict[str, int], {"a": 1, "b": 2}, {"b": 2, "a": 1}),
    ],
)
def test_a_change_to_an_equal_value_is_stored_beside_an_enums_fallback(kind, before, after) -> None:
    class Older(Enum):
        BOOKED = 1

        @classmethod
        def _missing_(cls, value):
            return cls.BOOKED

    older = {"t": dict[str, account(("state", Older), ("extra", kind))]}
    new = account(("state", OLD), ("extra", kind))
    second = deployed(deployed(None, older), {"t": dict[str, new]})
    second(lambda m: m.t.update(ann=new(1, OLD.CANCELLED, before)))

    first = deployed(second, older)
    first(lambda m: setattr(m.t["ann"], "extra", after))

    stored = deployed(first, {"t": dict[str, new]})(lambda m: m.t["ann"])
    assert repr(stored) == repr(new(1, OLD.CANCELLED, after))


def test_an_enums_fallback_never_replaces_the_keys_of_newer_members() -> None:
    class Older(Enum):
        BOOKED = 1

        @classmethod
        def _missing_(cls, value):
            return cls.BOOKED

    older = {"t": dict[str, account(("totals", dict[Older, int]))]}
    new, totals = account(("totals", dict[NEW, int])), {NEW.BOOKED: 1, NEW.PAID: 2}
    second = deployed(deployed(None, older), {"t": dict[str, new]})
    second(lambda m: m.t.update(ann=new(1, totals)))
    first = deployed(second, older)
    first(lambda m: setattr(m.t["ann"], "cents", 2))
    with pytest.raises(CommandError, match="would lose the key 2"):
        first(lambda m: m.t["ann"].totals.update({Older.BOOKED: 5}))
    assert deployed(first, {"t": dict[str, new]})(lambda m: m.t["ann"]) == new(2, totals)


def test_a_newer_member_of_a_tagged_union_does_not_pass_for_a_list() -> None:
    before, after = Enum("Color", {"RED": "red"}), Enum("Color", {"RED": "red", "TEAL": "teal"})
    older = {"t": dict[str, before | str | list[str]]}
    newer = {"t": dict[str, after | str | list[str]]}
    second = deployed(deployed(None, older), newer)
    second(lambda m: m.t.update(wall=after.TEAL, words=["Color", "teal"]))
    first = Bench(machine(older), before=second)
    assert first(lambda m: m.t["words"]) == ["Color", "teal"]
    with pytest.raises(TryAgain):
        first(lambda m: m.t["wall"])
    assert deployed(first, newer)(lambda m: m.t["wall"]) is after.TEAL
