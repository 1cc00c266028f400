"""Only a leaf is left to pydantic, and releases are checked through everything else."""

import sys
from collections import OrderedDict
from collections.abc import Generator, Iterable
from dataclasses import make_dataclass
from datetime import datetime
from decimal import Decimal
from enum import Enum
from http import HTTPStatus
from math import inf
from types import ModuleType
from typing import IO, Annotated, Any, Literal, NamedTuple, TypeAliasType, TypeVar, Union

import pytest
from pydantic import BaseModel, create_model
from typing_extensions import TypedDict

from pyraft_fast import Stored, converts
from pyraft_fast._store.rules import OWN_CODECS
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._versions.schemas.losses import differences
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.specimens import Mixed, Open, Payment, Refund
from tests.unit.machines.values.ways import answered, form_of, model, sent, stored

FORMER = OWN_CODECS - 1
K, V = TypeVar("K"), TypeVar("V")


def release(kind, before=None, level=OWN_CODECS, **options):
    return Bench(machine({"t": dict[str, kind]}, **options), before=before, level=level).migrate()


def holding(kind, value, level=OWN_CODECS):
    run = release(kind, level=level)
    run(lambda m: m.t.update(a=value))
    return run


def item(run):
    return run(lambda m: m.t["a"])


def raw(run):
    return run.store.databases.enter("m.t").data["a"]


class Patch(BaseModel):
    name: str | None = None
    tags: list[str] = []


class Question(TypedDict):
    content: str


class Reply(TypedDict):
    calls: Iterable[int]


@pytest.mark.parametrize("kind", [Iterable[Patch], Generator[Patch]])
@pytest.mark.parametrize("tags", [[], ["changed in place"]])
def test_a_patch_in_any_container_arrives_with_the_fields_that_were_set(kind, tags):
    patch = Patch(name="ann")
    patch.tags.extend(tags)
    (arrived,) = sent(kind, [patch])
    assert (arrived.model_fields_set, arrived.tags) == ({"name"}, tags)


@pytest.mark.parametrize("way", [stored, sent, answered])
def test_an_iterator_is_read_once(way):
    messages = [{"calls": iter([1, 2])}]
    holder = model(Iterable[int])(value=[1, 2])
    for _ in range(2):
        assert way(Iterable[Question | Reply], messages) == [{"calls": [1, 2]}]
        assert way(type(holder), holder).value == [1, 2]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (dict[str, object], {"a": True, "b": inf, "c": {503: b"ab"}}),
        (Iterable[Any], [True, inf, b"ab"]),
        (Iterable[Any], ["@exact", [1]]),
        (list[Payment | object], [None, Payment(1), 1]),
        (Iterable[IO[bytes] | bytes], [b"\xff"]),
        (Iterable[datetime], [datetime(2026, 10, 25, 2, 30, fold=1)]),
        (Iterable[int | HTTPStatus], [HTTPStatus.OK, 200]),
        (Open, Open(extra=True)),
        (
            TypeAliasType("Lookup", dict[K, V], type_params=(V, K))[Decimal, str],
            {"007": Decimal(1)},
        ),
    ],
)
def test_a_value_keeps_its_classes(kind, value):
    backs = stored(kind, value), sent(kind, value), answered(kind, value)
    assert {*map(repr, backs)} == {repr(value)}


def test_a_union_prefers_the_alternative_that_loses_least():
    class Signed(Reply):
        name: str

    assert stored(Reply | Signed, {"calls": (1,), "name": "a"}) == {"calls": [1], "name": "a"}


def test_these_types_need_no_pydantic(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    monkeypatch.setattr(models, "shared_adapter", models.adapter)
    kind = OrderedDict[str, Iterable[tuple[Mixed, object]]]
    value = OrderedDict(a=[(Mixed.PAIR, 1)])
    assert [way(kind, value) for way in (stored, sent, answered)] == [value] * 3
    assert form_of(kind).read('{"a": [[[1, 2], 1]]}') == value


def rates(full):
    return Enum("Rate", {"FULL": Decimal(full)})


Fee = make_dataclass("Fee", [("cents", int)])
Titled = make_dataclass("Ticket", [("title", str, "")])
Renamed = make_dataclass("Ticket", [("subject", Annotated[str, Stored(name="title")], "")])
RATE = rates("0.19")
LISTS = list[Payment] | list[Refund]


@pytest.mark.parametrize("level", [FORMER, OWN_CODECS])
@pytest.mark.parametrize(
    ("old", "value", "new", "reason"),
    [
        (RATE, RATE.FULL, rates("0.20"), "stored as '0.19'"),
        (LISTS, [Refund(5)], list[Fee] | LISTS, "list of Payment stored as list number 1"),
        (
            Iterable[Payment],
            [Payment(5)],
            Iterable[make_dataclass("P", [("euros", int)])],
            "renamed",
        ),
    ],
)
def test_a_release_that_would_misread_data_is_refused(old, value, new, reason, level):
    run = release(old, holding(old, value, level))
    with pytest.raises(CommandError, match=reason):
        release(new, run)


def test_a_union_can_gain_a_list_at_its_end():
    assert item(release(LISTS | list[Fee], holding(LISTS, [Refund(5)]))) == [Refund(5)]


@pytest.mark.parametrize("level", [FORMER, OWN_CODECS])
def test_stored_renames_a_field_in_both_forms(level):
    run = release(Iterable[Renamed], holding(Iterable[Titled], [Titled("a")], level))
    assert item(run) == [Renamed("a")]
    assert decode(raw(run)) == ["@exact", [{"title": "a"}]]


def test_callers_before_and_after_a_rename_understand_each_other():
    old, new = form_of(Iterable[Titled]), form_of(Iterable[Renamed])
    assert new.read(old.word([Titled("a")]), True) == [Renamed("a")]
    assert old.read(new.word([Renamed("a")]), True) == [Titled("a")]


def test_looking_at_a_value_of_the_former_form_is_no_change():
    run = release(Iterable[int], holding(Iterable[int], [1], FORMER))
    assert item(run) == decode(raw(run)) == [1]


def test_a_release_from_before_level_9_still_counts_as_a_rollback():
    narrow, wide = (tuple[Iterable[int], kind] for kind in (Literal["a"], Literal["a", "b"]))
    run = release(wide, release(wide, holding(narrow, ([1], "a"), FORMER), FORMER))
    assert item(release(narrow, run)) == ([1], "a")


@pytest.mark.parametrize("level", [FORMER, OWN_CODECS])
def test_a_converter_stores_the_form_of_its_level(level):
    def convert(old: Iterable[Payment]) -> Iterable[int]:
        return [payment.cents for payment in old]

    first = holding(Iterable[Payment], [Payment(5)], FORMER)
    body = {"convert": converts("t")(staticmethod(convert))}
    earlier = [first.lineage.newest.shape.kind]
    run = release(Iterable[int], first, level, body=body, version=2, earlier=earlier)
    assert decode(raw(run)) == ([5] if level == FORMER else ["@exact", [5]])


@pytest.mark.parametrize("level", [FORMER, OWN_CODECS])
def test_both_spellings_of_an_inner_union_read_the_same_data(level):
    old = Annotated[Payment | Refund, 1] | dict[str, Any]
    new = Annotated[Union[Payment, Refund], 2] | dict[str, Any]  # noqa: UP007
    assert item(release(new, holding(old, Refund(5), level), level)) == Refund(5)


def test_the_custom_type_of_an_older_msgspec_fits_only_its_literal():
    assert not [*differences("t", {"custom": {}}, {"True": {}})]
    assert [*differences("t", {"custom": {}}, {"int": {}})]


def in_named_tuple(inner):
    return NamedTuple("Pair", [("who", inner)])


@pytest.mark.parametrize("level", [FORMER, OWN_CODECS])
@pytest.mark.parametrize("extra", ["ignore", "allow"])
@pytest.mark.parametrize(
    ("around", "path"),
    [(in_named_tuple, "[0].who"), (in_named_tuple, ".who"), (Iterable.__class_getitem__, "[]")],
)
def test_drops_deletes_a_field_wherever_it_is(around, path, extra, level):
    new = create_model("Customer", name=(str, "ann"), __config__={"extra": extra})
    old = create_model("Customer", phone=(str, "555"), __base__=new)
    run = holding(around(old), (old(),), level)
    for at in level, OWN_CODECS:
        run = release(around(new), run, at, drops=[f"t[]{path}.phone"])
    assert b"ann" in raw(run) and b"555" not in raw(run)
    assert not run.lineage.entry.removed


@pytest.fixture
def web(monkeypatch):
    """Makes classes that all contain each other. The second one has some more fields."""

    def make(count, *more):
        module = ModuleType("web")
        monkeypatch.setitem(sys.modules, "web", module)
        classes = [
            make_dataclass(f"C{at}", [("children", "list[Block]"), *more * (at == 1)])
            for at in range(count)
        ]
        for cls in classes:
            cls.__module__ = "web"
        module.Block = Union[tuple(classes)]  # noqa: UP007
        return classes

    return make


@pytest.mark.parametrize("count", [3, 30])
def test_classes_that_contain_each_other_are_described_once_and_checked(web, count):
    first, second, third, *_ = web(count, ("note", str, ""))
    run = holding(first, first([third([second([], "secret")])]))
    run = release(web(31, ("note", str, ""))[0], run)
    assert len(run.lineage.entry.encode()) < 40_000
    with pytest.raises(CommandError, match=r"t\[\].children\[\].note is stored as str"):
        release(web(31, ("note", int, 0))[0], run)
    run = release(web(31)[0], run)
    assert [*run.lineage.entry.removed] == ["t[].children[].note"]
    assert b"secret" in raw(run)
    assert b"secret" not in raw(release(web(31)[0], run, drops=["t[].children[].note"]))


def test_a_removed_field_gets_one_path_when_its_type_grows_large(web):
    first = web(3, ("note", str, ""))[0]
    run = holding(first, first([]))
    run = release(web(3)[0], run)
    assert len(run.lineage.entry.removed) == 2
    assert [*release(web(10)[0], run).lineage.entry.removed] == ["t[].children[].note"]


def test_a_path_that_spells_out_a_recursion_is_refused(web):
    run = release(web(1)[0], drops=["t[].children[].note"])
    assert "write 't[].note'" in refusal_of_machines(run.node.machines)
