"""A value or key that would not come back as the program wrote it is refused."""

from collections import deque
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import ClassVar, Literal, NamedTuple, TypedDict
from uuid import UUID

import pytest
from msgspec import Struct, ValidationError
from pydantic import BaseModel, ConfigDict, create_model

from pyraft_fast import Index, Timers, write
from pyraft_fast._store.results import store_change
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account


@dataclass(frozen=True)
class Seat:
    row: int


@dataclass
class Order:
    item: str
    owner: str | None = None
    state = "new"


@pytest.mark.parametrize(
    ("kind", "right", "wrong"),
    [
        (date, date(2026, 1, 2), datetime(2026, 1, 2, tzinfo=UTC)),
        (UUID, UUID(int=1), "ann"),
        (Literal["a"], "a", "b"),
        (tuple[int, int], (1, 2), (1, 2, 3)),
        (Seat, Seat(1), Seat("1")),
        (int | None, None, "one"),
    ],
)
def test_a_key_of_another_type_is_refused(kind, right, wrong) -> None:
    run = Bench(machine({"t": dict[kind, int]}))
    run(lambda m: m.t.update({right: 1}))
    with pytest.raises(CommandError, match=r"as a key of m\.t"):
        run(lambda m: m.t.update({wrong: 2}))
    assert run(lambda m: dict(m.t)) == {right: 1}


def test_equal_numbers_are_one_key() -> None:
    for first, second in ((1, 1.0), (1.0, 1)):
        run = Bench(machine({"t": dict[int | float, str]}))
        run(lambda m, key=first: m.t.update({key: "a"}))
        run(lambda m, key=second: m.t.update({key: "b"}))
        assert run(lambda m: repr(dict(m.t))) == repr({first: "b"})


def test_a_dict_with_a_misspelled_field_is_refused() -> None:
    run = Bench(machine({"t": dict[str, Order]}))
    with pytest.raises(CommandError, match="has 'onwer', where the declared Order has 'owner'"):
        run(lambda m: m.t.update(a={"item": "pen", "onwer": "ann"}))


def test_an_attribute_without_an_annotation_is_not_dropped_in_silence() -> None:
    run = Bench(machine({"t": dict[str, Order]}))
    run(lambda m: m.t.update(a=Order("pen")))
    with pytest.raises(CommandError, match=r"Order\.state would not be stored: annotate it"):
        run(lambda m: setattr(m.t["a"], "state", "paid"))


@pytest.mark.parametrize(("default", "value"), [(Decimal(0), Decimal(1)), ((), (1,)), ([0], [1])])
def test_such_an_attribute_may_have_any_type(default, value) -> None:
    record = make_dataclass("Record", [("n", int)], namespace={"more": default})
    run = Bench(machine({"t": dict[str, record]}))
    run(lambda m: m.t.update(a=record(1)))
    with pytest.raises(CommandError, match=r"Record\.more would not be stored"):
        run(lambda m: setattr(m.t["a"], "more", value))


class Account(Struct):
    balance: int

    def __post_init__(self):
        if self.balance < 0:
            raise ValueError("overdrawn")


class Cents:
    def __get__(self, item, kind=None):
        return 0 if item is None else item._price

    def __set__(self, item, euros):
        item._price = euros * 100


@dataclass
class Item:
    price: int = Cents()


class Money(NamedTuple("Money", [("cents", int)])):
    def __new__(cls, euros):
        return super().__new__(cls, euros * 100)


class Line(TypedDict):
    item: str


def test_code_that_runs_at_every_load_cannot_spoil_a_stored_value() -> None:
    run = Bench(machine({"accounts": dict[int, Account], "item": Item | None, "money": Money}))
    run(lambda m: (m.accounts.update({1: Account(5)}), setattr(m, "money", Money(1))))
    with pytest.raises(CommandError, match="overdrawn"):
        run(lambda m: setattr(m.accounts[1], "balance", -1))
    with pytest.raises(CommandError, match=r"the setter of Item\.price changes it"):
        run(lambda m: setattr(m, "item", Item(1)))
    assert run(lambda m: (m.accounts[1].balance, m.money.cents)) == (5, 100)


def test_an_entry_of_level_4_is_undone_by_a_structs_check_as_it_was() -> None:
    run = Bench(machine({"accounts": dict[int, Account]}), level=4)
    run(lambda m: m.accounts.update({1: Account(5)}))
    with pytest.raises(CommandError, match="overdrawn"):
        run(lambda m: setattr(m.accounts[1], "balance", -1))


@pytest.mark.parametrize("frozen", [False, True])
def test_a_stored_struct_stays_readable_when_its_check_stops_holding(frozen) -> None:
    today = [1]

    class Concert(Struct, frozen=frozen):
        day: int

        def __post_init__(self):
            if self.day < today[0]:
                raise ValueError("in the past")

    run = Bench(machine({"t": dict[int, Concert]}))
    run(lambda m: m.t.update({1: Concert(1), 2: Concert(3)}))
    today[0] = 2
    assert run(lambda m: [one.day for one in m.t.values()]) == [1, 3]
    with pytest.raises(CommandError, match="in the past"):
        run(lambda m: m.t.update({3: {"day": 1}}))
    assert run(lambda m: m.t.pop(1).day) == 1


def test_a_list_that_all_records_would_share_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"all instances share Sailing\.pax.*ClassVar"):
        ValueType(make_dataclass("Sailing", [("day", int)], namespace={"pax": []}), "a field")
    advised = [("day", int), ("pax", ClassVar[list[str]], [])]
    ValueType(make_dataclass("Sailing", advised, namespace={"CACHE": {}}), "a field")


def test_a_key_that_a_typed_dict_does_not_declare_is_refused() -> None:
    run = Bench(machine({"t": dict[int, Line]}))
    run(lambda m: m.t.update({1: {"item": "pen"}}))
    with pytest.raises(CommandError, match="Line does not declare 'paid'"):
        run(lambda m: m.t[1].update(paid=True))


def test_commands_whose_names_differ_only_in_case_are_refused() -> None:
    commands = {"payout": write(lambda self: 1), "payOut": write(lambda self: 2)}
    with pytest.raises(ConfigError, match="payOut and payout, but commands ignore case"):
        Bench(machine({"paid": int}, {"paid": 0, **commands}))


def test_a_condition_cannot_return_a_generator() -> None:
    with Cluster(kind := machine({"t": dict[str, int]}), nodes=1) as cluster:
        waiting = cluster.node.until(kind, lambda m: (n > 5 for n in m.t.values()), 1)
        with pytest.raises(TypeError, match="must not return a generator"):
            waiting.get()


@pytest.mark.parametrize("second", [int, float])
def test_a_tuple_of_floats_finds_the_equal_key(second) -> None:
    run = Bench(machine({"t": dict[tuple[int, second], str]}))
    run(lambda m: m.t.update({(1, second(2)): "mine"}))
    assert run(lambda m: repr([(1.5, 2.0) in m.t, m.t.pop((1.0, 2.0)), len(m.t)])) == repr(
        [False, "mine", 0]
    )


def test_a_float_finds_the_equal_key_of_a_union() -> None:
    run = Bench(machine({"t": dict[int | None, str]}))
    run(lambda m: m.t.update({9: "mine"}))
    assert run(lambda m: repr([m.t.get(9.0), m.t.get(9.5)])) == "['mine', None]"


def test_a_timer_is_found_by_a_set_in_any_order() -> None:
    one, other = frozenset([0, 8]), frozenset([8, 0])
    assert str(one) != str(other)
    run = Bench(machine({"timers": Timers}, {"ring": write(lambda self: None)}))
    run(lambda m: m.timers.after(5, key=one).ring())
    assert run(lambda m: m.timers.cancel(other))


@dataclass(frozen=True)
class Fine:
    is_paid: bool = False


def test_a_change_that_gets_round_frozen_is_stored() -> None:
    season = create_model("Pass", __config__=ConfigDict(frozen=True, extra="allow"))
    run = Bench(machine({"fines": dict[int, Fine], "passes": dict[int, season]}))
    run(lambda m: (m.fines.update({1: Fine()}), m.passes.update({1: season(plates=["A"])})))
    run(lambda m: object.__setattr__(m.fines[1], "is_paid", True))
    run(lambda m: m.passes[1].plates.append("B"))
    assert run(lambda m: (m.fines[1].is_paid, m.passes[1].plates)) == (True, ["A", "B"])


def test_a_default_for_a_field_that_an_older_nodes_answer_lacks_is_logged(caplog) -> None:
    form = ValueType(make_dataclass("Pledge", [("cents", int), ("gift_note", str, "")]), "get")
    form.take({"cents": 5, "gift_note": ""})
    assert not caplog.text
    assert form.take({"cents": 5}).gift_note == ""
    assert "an answer lacks the field 'gift_note'" in caplog.text


@pytest.mark.parametrize(
    ("kind", "key", "twin"),
    [
        (date, date(2026, 1, 5), "2026-01-05"),
        (Decimal, Decimal("1.5"), "1.50"), (UUID, UUID(int=7), str(UUID(int=7))),
        (tuple[int, date], (1, date(2026, 1, 5)), (1, "2026-01-05")),
    ],
)  # fmt: skip
def test_two_keys_that_would_be_stored_as_one_are_refused(kind, key, twin) -> None:
    run = Bench(machine({"t": dict[int, dict[kind, int]]}))
    run(lambda m: m.t.update({1: {twin: 250}}))
    with pytest.raises(CommandError, match="would come back as one"):
        run(lambda m: m.t[1].update({twin: 100}))
    assert run(lambda m: m.t[1] == {key: 250})


@pytest.mark.parametrize("values", [{"SOLO": "solo", "GROUP": "group"}, "SOLO GROUP"])
def test_a_literal_of_a_plain_enum_takes_just_its_member(values) -> None:
    kind = Enum("Kind", values)
    form = ValueType(Literal[kind.SOLO], "a field")
    assert form.fetch(form.keep(kind.SOLO)) is kind.SOLO
    with pytest.raises((TypeError, ValueError, ValidationError)):
        form.keep(kind.GROUP)


@dataclass
class Climber:
    paid: int


@dataclass
class Course:
    climbers: list[Climber]

    def __post_init__(self):
        self._ways = self.climbers, dict(enumerate(self.climbers))
        self.climbers.reverse()


class CourseModel(BaseModel):
    climbers: list[Climber]
    _ways: list = []

    def model_post_init(self, _):
        self._ways.extend([self.climbers, dict(enumerate(self.climbers))])


@pytest.mark.parametrize("kind", [Course, CourseModel])
def test_a_change_through_a_derived_attribute_is_stored(kind) -> None:
    def pay(m):
        listed, numbered = m.t["a"]._ways
        numbered[0].paid += 5
        listed.append(Climber(9))

    run = Bench(machine({"t": dict[str, kind]}))
    run(lambda m: m.t.update(a=kind(climbers=[Climber(1)])))
    run(pay)
    run(pay)
    assert run(lambda m: [one.paid for one in m.t["a"].climbers]) == [11, 9, 9]


def test_only_a_python_callers_answer_has_the_bound_of_a_deque() -> None:
    form, recent = ValueType(deque[int], "an answer"), deque([1], maxlen=2)
    assert form.take(form.reply(recent, is_typed=True)).maxlen == 2
    assert form.reply(recent, is_typed=False) == [1]


def test_an_attribute_that_is_added_to_an_earlier_record_fills_the_declared_field() -> None:
    old, new = account()(100), account(("deposit", int, 0))
    old.deposit = 50
    run = Bench(machine({"t": dict[str, new]}))
    run(lambda m: m.t.update(a=old))
    assert run(lambda m: m.t["a"]) == new(100, 50)


@pytest.mark.parametrize("nan", [float("nan"), "NaN", "sNaN"])
def test_nan_does_not_get_into_a_decimal_as_another_type(nan) -> None:
    book = account(("price", Decimal))
    run = Bench(machine({"t": dict[str, book]}))
    with pytest.raises(CommandError, match="NaN"):
        run(lambda m: m.t.update(a=book(1, nan)))


def test_a_stored_signaling_nan_does_not_stop_an_index() -> None:
    book = account(("price", Decimal))
    run = Bench(machine({"t": dict[str, book]}, {"by": Index("t", "price")})).migrate()
    run(lambda m: m.t.update(sound=book(1, Decimal(2))))
    run.versions.executor.store(
        [store_change("m.t", {"odd": encode({"cents": 1, "price": "sNaN"})}, {}, ())]
    )
    assert run(lambda m: m.by.keys(low=0, high=5)) == ["sound"]


@pytest.mark.parametrize("kind", [tuple, list])
def test_the_extra_items_for_a_named_tuple_are_refused(kind) -> None:
    run = Bench(machine({"t": dict[str, NamedTuple("Place", [("room", int), ("shelf", int)])]}))
    run(lambda m: m.t.update(a=kind((1, 2))))
    with pytest.raises(CommandError, match="Place does not declare 2"):
        run(lambda m: m.t.update(a=kind((1, 2, 3))))
