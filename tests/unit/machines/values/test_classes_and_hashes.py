"""What is stored depends neither on a class's `==` nor on its hash."""

import math
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from enum import Enum, IntEnum
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec
import pytest
from pydantic import HttpUrl, SecretStr, create_model
from pydantic_core import core_schema

from pyraft_fast._store.agreement import Agreement
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._feed.frozen import FrozenItems
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.values.ways import answered, form_of, replaying, sent, stored

RECORDS = {
    "dataclass": lambda name: make_dataclass(name, [("rate", float)], frozen=True),
    "no eq": lambda name: make_dataclass(name, [("rate", float)], eq=False),
    "tuple": lambda name: NamedTuple(name, [("rate", float)]),
    "struct": lambda name: msgspec.defstruct(name, [("rate", float)]),
    "model": lambda name: create_model(name, rate=(float, ...)),
}


def twins(style):
    return RECORDS[style]("Payment"), RECORDS[style]("Refund")


def bench_of(keys, values, level=10):
    return Bench(machine({"t": dict[keys, values]}), level=level).migrate()


@pytest.mark.parametrize("style", RECORDS)
@pytest.mark.parametrize("rate", [1.5, math.nan])
def test_a_union_keeps_the_class_of_its_records(style, rate, caplog):
    payment, refund = twins(style)
    for way in stored, sent, answered:
        for cls in payment, refund:
            assert type(way(list[payment] | list[refund], [cls(rate=rate)])[0]) is cls
    assert not caplog.messages


def test_a_union_keeps_the_class_of_equal_members():
    size, rank = IntEnum("Size", "LOW"), IntEnum("Rank", "LOW")
    assert stored(list[size] | list[rank], [rank.LOW])[0] is rank.LOW


def test_a_record_of_an_earlier_version_becomes_its_namesake(caplog):
    (payment, refund), (_, earlier) = twins("dataclass"), twins("dataclass")
    assert stored(list[payment] | list[refund], [earlier(1.5)]) == [refund(1.5)]
    assert not caplog.messages


@pytest.mark.parametrize("style", RECORDS)
def test_a_record_of_another_class_is_refused(style):
    payment, refund = twins(style)
    with pytest.raises(TypeError, match="a Refund would come back as Payment"):
        form_of(list[payment]).keep([refund(rate=1.5)])


def test_a_converted_key_is_refused():
    payment, refund = twins("dataclass")
    with pytest.raises(TypeError, match="a Refund would come back as Payment"):
        bench_of(payment, int)(lambda m: m.t.update({refund(1.5): 1}))


@pytest.mark.parametrize("level", [8, 9])
def test_earlier_levels_take_the_first_equal_alternative(level):
    payment, refund = twins("tuple")
    bench = bench_of(str, list[payment] | list[refund], level)
    with replaying(level):
        bench(lambda m: m.t.update(a=[refund(1.5)]))
    assert bench(lambda m: type(m.t["a"][0])) is payment


class Page:
    """A class that only pydantic can store, whose hash ignores what changes."""

    def __init__(self, views):
        self.views = int(views)

    def __hash__(self):
        return 1

    @classmethod
    def __get_pydantic_core_schema__(cls, source, handler):
        to_text = core_schema.plain_serializer_function_ser_schema(lambda page: str(page.views))
        return core_schema.no_info_plain_validator_function(cls, serialization=to_text)


@dataclass
class Book:
    page: Page


@pytest.mark.parametrize(("level", "views"), [(10, 1), (9, 0), (8, 0)])
@pytest.mark.parametrize(
    ("kind", "value", "page_of"),
    [
        (Page | None, Page(0), lambda page: page),
        (tuple[Page], (Page(0),), lambda pages: pages[0]),
        (Book, Book(Page(0)), lambda book: book.page),
    ],
)
def test_a_change_to_a_hashable_value_is_stored_from_level_10(kind, value, page_of, level, views):
    def view(m):
        for item in m.t.values():
            page_of(item).views += 1

    bench = bench_of(int, kind, level)
    bench(lambda m: m.t.update(dict.fromkeys(range(200), value)))
    bench(view)
    assert bench(lambda m: min(page_of(item).views for item in m.t.values())) == views


def test_readers_of_changes_do_not_share_a_hashable_value():
    bench = bench_of(str, Page)
    bench(lambda m: m.t.update(a=Page(0)))
    table = bench.lineage.newest.tables["t"]
    frozen = FrozenItems(table)
    assert frozen.decode(table.form)["a"] is not frozen.decode(table.form)["a"]


def test_a_hashable_class_can_be_a_key():
    bench = bench_of(Page, int)
    bench(lambda m: m.t.update({Page(3): 1}))
    assert bench(lambda m: m.t[Page(3)]) == 1


@pytest.mark.parametrize("kind", [Path, HttpUrl, SecretStr])
def test_a_listed_class_is_not_encoded_again(kind):
    if kind is HttpUrl and HttpUrl.__hash__ is None:
        pytest.skip("pydantic 2.10.0 gives its URLs no hash, so they count as mutable")
    assert form_of(kind).is_fixed


Grade = Enum("Grade", {"TEXT": "1", "NUMBER": 1})


@pytest.mark.parametrize(
    ("kind", "keys"),
    [
        (Decimal | float, [Decimal("0.1"), 0.1]),
        (Literal["1", 1], ["1", 1]),
        (Literal["1.5", 1.5], ["1.5", 1.5]),
        (Literal["null"] | None, ["null", None]),
        (Grade, list(Grade)),
    ],
)
def test_keys_of_a_union_that_merge_are_refused(kind, keys):
    with pytest.raises(CommandError, match=r"of m\.t would come back as"):
        bench_of(kind, int)(lambda m: m.t.update(dict.fromkeys(keys, 1)))


def test_keys_of_a_union_that_come_back_equal_are_not_reported(caplog):
    bench_of(int | float | None, int)(lambda m: m.t.update({1: 1, 2.0: 1, 2.5: 1, None: 1}))
    assert not caplog.messages


@dataclass(frozen=True)
class Tied:
    id: int

    def __lt__(self, other):
        return False


@pytest.mark.parametrize(
    ("kind", "make"),
    [
        (frozenset[int], lambda n: frozenset({n})),
        (tuple[frozenset[int]], lambda n: (frozenset({n}),)),
        (Tied, Tied),
    ],
)
def test_a_set_that_python_cannot_sort_has_one_name(kind, make):
    form = form_of(frozenset[kind])
    elements = [*map(make, range(50))]
    assert form.name(frozenset(elements)) == msgspec.json.encode(elements).decode()


@pytest.mark.parametrize("name", ["[[1],[2]]", "[[2],[1]]"])
def test_a_set_of_sets_is_found_in_any_stored_order_from_level_10(name):
    key = frozenset({frozenset({1}), frozenset({2})})
    bench = bench_of(frozenset[frozenset[int]], int, level=9)
    bench.directly(lambda m: m.t.assign(name, 1))
    assert bench(lambda m: key in m.t) == (name == msgspec.json.encode(key).decode())

    bench.store.agree(Agreement(10))
    bench(lambda m: m.t.update({key: m.t[key] + 1}))
    assert bench(lambda m: [*m.t.items()]) == [(key, 2)]
