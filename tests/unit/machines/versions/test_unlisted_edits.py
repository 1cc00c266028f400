"""Edits that are no small changes are refused, and the line that the refusal names helps."""

import re
import sys
from dataclasses import field, make_dataclass
from enum import Enum, IntEnum, StrEnum
from importlib import import_module
from ipaddress import IPv4Address
from itertools import count
from pathlib import PurePosixPath
from typing import Annotated, Any, TypedDict
from uuid import UUID, uuid4

import msgspec
import pytest
from pydantic import create_model

from pyraft_fast import Index, Stored, Timers, converts, read, write
from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, advised_line, holding, release, renting


def refusal_of(bench):
    """Why a node refuses a release. The check must give the same reason."""
    copy = Bench(bench.lineage.newest.shape.kind, before=bench, level=bench.store.level)
    with pytest.raises(CommandError) as caught:
        bench.migrate()
    assert str(caught.value) in machine_forecast(copy.store, copy.versions)["refused"]
    return str(caught.value)


def following(before, kind, body=(), **options):
    return Bench(machine({"t": dict[str, kind]}, body, **options), before=before)


# Migrations that would not run

MIGRATION = """
from pyraft_fast import Machine, converts, read
RATE = 100
def scaled(euros): return euros * RATE
class First(Machine, name="m"):
    t: dict[str, int]
    @read
    def ping(self) -> None: ...
class Second(First, name="m", version=2, earlier=[First], accepts=[]):
    @converts("t")
    @staticmethod
    def to_cents(old: int) -> int: return scaled(old)
    def fee(self): return 1
    def migrate(self, version: int) -> None: self.t["a"] += self.fee()
"""
EDITS = [
    ("return scaled(old)", "return scaled(old) + 1"),
    ("euros * RATE", "euros * RATE + 1"),
    ("RATE = 100", "RATE = 1000"),
    ("+= self.fee()", "-= self.fee()"),
    ("return 1\n", "return 2\n"),
]


@pytest.fixture
def program(tmp_path, monkeypatch):
    """Imports a program from a file, since only code with a source can be compared."""
    monkeypatch.syspath_prepend(tmp_path)
    names = (f"{tmp_path.name}_{number}" for number in count())

    def load(text):
        (tmp_path / f"{(name := next(names))}.py").write_text(text)
        sys.path_importer_cache.pop(str(tmp_path), None)
        return import_module(name)

    return load


def migrated_by(module, level=13):
    first = Bench(module.First, level=level).migrate()
    first(lambda m: m.t.update(a=9))
    return Bench(module.Second, before=first, level=level).migrate()


@pytest.mark.parametrize("edit", EDITS)
def test_an_edited_migration_is_refused_until_the_class_accepts_that_edit(program, edit):
    original, edited = program(MIGRATION), MIGRATION.replace(*edit)
    second = migrated_by(original)
    line = advised_line(refusal_of(Bench(program(edited).Second, before=second)))

    accepted = edited.replace("accepts=[]", f"accepts=[{line!r}]")
    third = Bench(program(accepted).Second, before=second).migrate()
    again = program(accepted.replace("-> int: return", "-> int: return 2 *"))
    assert "would never run" in refusal_of(Bench(again.Second, before=third))
    assert Bench(original.Second, before=third).migrate()(lambda m: m.t["a"]) == 901


def test_other_edits_beside_a_migration_pass(program):
    edited = MIGRATION.replace(
        "    def fee", "    n: int = 0\n    def helper(self): ...\n    def fee"
    )
    second = migrated_by(program(MIGRATION))
    assert Bench(program(f"# moved\n{edited}").Second, before=second).migrate()


def test_a_migrate_that_a_version_has_never_had_is_refused():
    bench = Bench(machine({"t": dict[str, int]}, version=2)).migrate()
    bench(lambda m: m.t.update(a=1))
    late = {"migrate": lambda m, version: m.t.clear()}
    line = advised_line(refusal_of(following(bench, int, late, version=2)))
    assert following(bench, int, late, version=2, accepts=[line]).migrate()(lambda m: m.t["a"]) == 1


@pytest.mark.parametrize(
    ("factor", "has_orders", "passes"), [(100, True, False), (1, True, True), (100, False, False)]
)
def test_an_inner_class_that_a_converter_changes_needs_one_wherever_it_is_stored(
    factor, has_orders, passes
):
    money = account()
    order = make_dataclass("Order", [("totals", list[money]), ("note", str)])

    def convert(old: order) -> order:
        return order([money(one.cents * factor) for one in old.totals], old.note.upper())

    def convert_refund(old: money) -> money:
        return money(old.cents * factor)

    fields = {"t": dict[str, order], "refunds": dict[str, money]}
    first = Bench(machine(fields)).migrate()
    first(lambda m: m.t.update({"a": order([money(0), money(9)], "x")} if has_orders else {}))
    first(lambda m: m.refunds.update(a=money(9)))
    body = {"convert": converts("t")(convert)}
    if not passes:
        assert "@converts('refunds')" in refusal_of(release(first, fields, body))
        body["convert_refund"] = converts("refunds")(convert_refund)
    assert release(first, fields, body).migrate()(lambda m: m.refunds["a"].cents) == 9 * factor


# Fields


def test_a_field_that_comes_back_must_say_whether_it_wants_its_old_values():
    old = account(("discount", int, 0))
    later = following(holding(old, old(1, 15)), account()).migrate()
    assert following(later, old).migrate()(lambda m: m.t["a"].discount) == 15  # a rollback

    def discount_with(hint, **options):
        return following(later, account(("note", str, ""), ("discount", hint, 0)), **options)

    refusal = refusal_of(discount_with(int))
    assert refusal_of(discount_with(Annotated[int, Stored(name="discount")])) == refusal
    assert 'Stored(name="discount2")' in refusal
    apart = discount_with(Annotated[int, Stored(name="discount2")])
    assert apart.migrate()(lambda m: m.t["a"].discount) == 0
    wanted = discount_with(int, accepts=[advised_line(refusal)])
    assert wanted.migrate()(lambda m: m.t["a"].discount) == 15


def test_a_step_back_to_the_class_that_had_a_field_gets_its_old_values():
    old = account(("discount", int, 0))
    first = holding(old, old(1, 15))
    second = release(first, {"t": dict[str, account()]}).migrate()
    assert "old values of" in refusal_of(release(second, {"t": dict[str, old]}))

    bases, earlier = (first.lineage.newest.shape.kind,), [second.lineage.newest.shape.kind]
    back = type("M", bases, {}, name="m", version=3, earlier=earlier)
    assert Bench(back, before=second).migrate()(lambda m: m.t["a"].discount) == 15


def test_a_required_field_needs_a_default_before_it_is_removed():
    old = account(("note", str))
    first = holding(old, old(1, "x"))
    line = advised_line(refusal_of(following(first, account())))
    assert following(first, account(), accepts=[line]).migrate()
    assert following(following(first, account(("note", str, ""))).migrate(), account()).migrate()


def test_a_misspelled_drop_is_refused():
    old = account(("phone", str, ""))
    first = holding(old, old(1, "555"))
    assert "drops=['t[].phone']" in refusal_of(following(first, account(), drops=["t[].fone"]))
    assert following(first, account(), drops=["t[].phone"]).migrate()


def test_an_annotation_in_another_class_does_not_excuse_a_rename():
    def order(name):
        line = make_dataclass("Line", [(name, str, "")])
        return account(("lines", list[line]), ("note", Annotated[str, Stored(name="note")], ""))

    first = holding(order("remark"), {"cents": 1, "lines": [{"remark": "fragile"}]})
    assert 'Stored(name="remark")' in refusal_of(following(first, order("note")))


def test_a_generated_default_does_not_count_as_the_work_of_migrate():
    old, new = account(("code", int, 0)), account(("id", UUID, field(default_factory=uuid4)))
    body = {"migrate": lambda m, version: setattr(m.t["a"], "cents", 2)}
    second = release(holding(old, old(1, 7)), {"t": dict[str, new]}, body)
    assert "removes m.t[].code and adds m.t[].id" in refusal_of(second)


@pytest.mark.parametrize("base", [StrEnum, IntEnum])
@pytest.mark.parametrize("is_key", [False, True])
def test_an_enum_may_lose_a_member_that_no_item_has(base, is_key):
    def with_members(names, before=None):
        kind = base("State", names)
        return kind, Bench(
            machine({"t": dict[kind, int] if is_key else dict[int, kind]}), before=before
        )

    old, first = with_members("NEW FAXED")
    first.migrate()(lambda m: m.t.update({old.NEW: 1} if is_key else {1: old.NEW}))
    assert with_members("NEW", first)[1].migrate()(lambda m: len(m.t)) == 1
    first(lambda m: m.t.update({old.FAXED: 2} if is_key else {2: old.FAXED}))
    assert "a member for each stored value" in refusal_of(with_members("NEW", first)[1])


# Options


def transfer(**options):
    fields = [("source", str), ("target", str, ""), ("memo", str, "")]
    return msgspec.defstruct("Transfer", fields, array_like=True, **options)


@pytest.mark.parametrize("level", [12, 13])
@pytest.mark.parametrize("had_tag", [False, True])
def test_an_array_cannot_gain_or_lose_its_tag(level, had_tag):
    old, new = transfer(tag=had_tag), transfer(tag=not had_tag)
    first = Bench(machine({"t": dict[str, list[old]]}), level=level).migrate()
    first(lambda m: m.t.update(a=[old("ann", "bob")]))
    assert "the tag's place" in refusal_of(following(first, list[new]))

    def converting(taken):
        def convert(transfers: list[taken]) -> list[new]:
            return [new(one.source, one.target) for one in transfers]

        return release(first, {"t": dict[str, list[new]]}, {"convert": converts("t")(convert)})

    assert "the tag's place" in refusal_of(converting(new))
    assert converting(old).migrate()(lambda m: m.t["a"][0].target) == "bob"


@pytest.mark.parametrize("is_internal", [False, True])
def test_an_argument_cannot_lose_its_tag(is_internal):
    def bank(kind):
        def pay(self, one: kind) -> None: ...

        return machine({"timers": Timers}, {"pay": write(internal=is_internal)(pay)})

    first = Bench(bank(old := transfer(tag=True))).migrate()
    first(lambda m: m.timers.after(5).pay(old("ann")))
    assert "the tag's place" in refusal_of(Bench(bank(transfer()), before=first))


@pytest.mark.parametrize("option", [{"extra": "allow"}, {"from_a_later_pydantic": 7}])
def test_another_option_must_be_accepted_and_can_be_rolled_back(option):
    old, new = (create_model("User", __config__=one, name=str) for one in ({}, option))
    first = holding(old, old(name="ann"))
    line = advised_line(refusal_of(following(first, new)))
    second = following(first, new, accepts=[line]).migrate()
    assert following(second, old).migrate()(lambda m: m.t["a"].name) == "ann"


def test_a_type_that_pydantic_stores_cannot_turn_into_another():
    first = holding(PurePosixPath, PurePosixPath("/tmp"))
    assert "'PurePosixPath' to 'IPv4Address'" in refusal_of(following(first, IPv4Address))


# Unique indexes

UNIQUE = {"by_cents": Index("t", "cents", unique=True)}


def with_duplicates(level=13):
    bench = Bench(machine({"t": dict[str, account()]}), level=level).migrate()
    bench(lambda m: m.t.update(a={"cents": 1}, b={"cents": 1}, c={"cents": 2}))
    return bench


def test_a_unique_index_is_refused_until_the_duplicates_are_gone():
    first = with_duplicates()
    assert "the items 'a' and 'b'" in refusal_of(following(first, account(), UNIQUE))
    first(lambda m: m.t.pop("b"))
    assert following(first, account(), UNIQUE).migrate()


def test_a_node_follows_the_duplicates_that_old_nodes_write_and_remove():
    first = with_duplicates()
    first.followers.append(new := following(first, account(), UNIQUE))
    for cents, is_refused in (1, True), (3, False), (2, True), (4, False):
        first(lambda m, cents=cents: m.t.update(b={"cents": cents}))
        new.lineage.examine()
        assert bool(new.lineage.conflict) == is_refused
        assert "'b'" not in new.lineage.conflict


@pytest.mark.parametrize("does_remove", [False, True])
def test_a_migrate_may_remove_the_duplicates_of_a_new_index(does_remove):
    def migrate(self, version):
        del self.t["b" if does_remove else "c"]

    second = release(with_duplicates(), {"t": dict[str, account()]}, UNIQUE | {"migrate": migrate})
    assert second.migrate() if does_remove else "is unique" in refusal_of(second)


def test_an_edited_property_of_a_unique_index_is_checked_again(program):
    text = """
from dataclasses import dataclass
from pyraft_fast import Index
from tests.unit.machines.bench import Base
@dataclass
class User:
    email: str
    @property
    def folded(self) -> str: return self.email.strip()
class Users(Base):
    t: dict[int, User]
    by_email: Index[User] = Index("t", "folded", unique=True)
"""
    first = Bench(program(text).Users).migrate()
    first(lambda m: m.t.update({1: {"email": "Kim"}, 2: {"email": "kim"}}))
    edited = program(text.replace("strip", "lower")).Users
    assert "is unique" in refusal_of(Bench(edited, before=first))


# The catalogs of release 0.12


def test_a_running_release_goes_on_although_its_catalog_records_less(program):
    edited = program(MIGRATION.replace(*EDITS[0])).Second
    indexed = machine({"t": dict[str, account()]}, UNIQUE)
    for kind, bench in (
        (edited, migrated_by(program(MIGRATION), 12)),
        (indexed, with_duplicates(12)),
    ):
        stored = bench.lineage.entry.encode()
        bench = Bench(kind, before=bench, level=12).migrate()
        assert bench.lineage.entry.encode() == stored
        assert b"logic" not in stored and b"options" not in stored
        for _ in range(2):
            bench = Bench(kind, before=bench).migrate()
            assert bench.lineage.entry.has_options


# Numbered members whose names change


def holding_member(members, name):
    kind = Enum("Kind", members)
    return holding(kind, kind[name])


@pytest.mark.parametrize(("old", "new"), [("A B", "A X C"), ("A B C", "A X"), ("A B C", "A X Y")])
def test_a_rename_among_other_edits_of_an_enum_needs_an_alias(old, new):
    before = holding_member(old, "B")
    refusal = refusal_of(following(before, Enum("Kind", new)))
    assert "t[] would read B as X" in refusal

    members = {member.name: member.value for member in Enum("Kind", new)}
    members |= {alias: members[name] for alias, name in re.findall(r"`(\w) = (\w)`", refusal)}
    aliased = following(before, Enum("Kind", members)).migrate()
    assert aliased(lambda m: m.t["a"].name) == "X"
    following(aliased, Enum("Kind", new)).migrate()


@pytest.mark.parametrize("new", ["A X", "A B C", {"A": 1, "B": 2, "X": 2, "C": 3}])
def test_one_rename_or_a_new_last_member_needs_no_alias(new):
    after = following(holding_member("A B", "B"), Enum("Kind", new)).migrate()
    assert after(lambda m: m.t["a"].value) == 2


def answering(members):
    def get(self): ...

    get.__annotations__ = {"return": Enum("Kind", members)}
    return machine({"n": int}, {"n": 0, "get": read(get)})


@pytest.mark.parametrize("made", [renting, answering])
def test_a_possible_insertion_is_refused_in_a_call_too(made):
    before = Bench(made("A B")).migrate()
    before(lambda m: setattr(m, "n", 1))
    assert "would read B as X" in refusal_of(Bench(made("A X C"), before=before))


# Records that become dicts


def taking(kind):
    def put(self, data): ...

    put.__annotations__ = {"data": kind, "return": None}
    return machine({"n": int}, {"n": 0, "put": write(put)})


class Patch(TypedDict, total=False):
    cents: int


@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [
        (Patch, dict[str, int], True),
        (dict[str, Any], create_model("Account", cents=int), True),
        (list[Patch], Any, True),
        (dict[str, Any], account(), False),
        (dict[str, Patch], dict[str, Patch | None], False),
    ],
)
def test_a_dict_parameter_never_gets_the_marks_of_a_record(old, new, is_refused):
    before = Bench(taking(old)).migrate()
    before(lambda m: setattr(m, "n", 1))
    after = Bench(taking(new), before=before)
    if is_refused:
        assert "changes data between a record and a dict" in refusal_of(after)
    else:
        Bench(taking(old), before=after.migrate()).migrate()
