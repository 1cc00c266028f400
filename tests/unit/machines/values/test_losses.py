"""A value that would lose something is refused, unless it is in an old entry."""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from itertools import count, repeat
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import pytest
from pydantic import BaseModel, HttpUrl, PrivateAttr, TypeAdapter, create_model
from pydantic_core import core_schema

from pyraft_fast import Index
from pyraft_fast.machines._refusal import refusal_of_machines
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.values.ways import answered, form_of, model, replaying, sent, stored
from tests.unit.machines.values.zones import BERLIN, Seasonal, at

URL = TypeAdapter(HttpUrl).validate_python("https://example.org/a")


class Moment(datetime):
    """A class of times with its own schema, like pendulum's."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.datetime_schema()


class Step(BaseModel):
    tries: int = 0


OFFSET = at(timezone(timedelta(hours=1)))


@dataclass
class Seat:
    row: int = 1


@pytest.mark.parametrize("way", [stored, sent])
@pytest.mark.parametrize(
    ("kind", "value", "advice"),
    [
        (datetime, at(Seasonal()), "use zoneinfo.ZoneInfo"),
        (list[datetime | None], [at(Seasonal())], "use zoneinfo.ZoneInfo"),
        (Moment, BERLIN, "declare datetime itself"),
        (Any, {"due": BERLIN}, "datetime"),
        (Any, OFFSET, "datetime"),
        (Any, {Decimal(1): 1}, "Decimal would come back as text: declare its own type"),
        (Any, [(1, 2)], "tuple would come back as a list"),
        (dict[str, Any], {"tags": {"new"}}, "set would come back as a list"),
        (Any, Seat(), "Seat would come back as a dict"),
        (dict[str, int], Seat(), "Seat would come back as dict"),
        (model(int, extra="allow"), None, "Decimal would come back as text"),
        (float, 2**53 + 1, "declare int"),
        (list[float], [-(2**53) - 1], "declare int"),
        (float | None, 2**53 + 1, "declare int"),
        (float, Decimal("0.1"), "declare Decimal"),
        (str | None, UUID(int=1), "UUID would come back as str"),
    ],
)
def test_a_loss_is_refused_except_in_an_old_entry(way, kind: Any, value: Any, advice: str) -> None:
    value = value or kind(value=1, vat=Decimal(2))
    with pytest.raises(TypeError, match=advice):
        way(kind, value)
    with replaying(11):
        way(kind, value)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (datetime, BERLIN), (datetime, OFFSET), (Any, at(ZoneInfo("UTC"))),
        (OrderedDict[str, datetime], OrderedDict(due=BERLIN)), (Any, {(1, 2): 1, None: 2}),
        (Iterable[tuple[int, datetime]], [(1, BERLIN)]), (OrderedDict[str, Step], {"a": Step()}),
        (float, 2**53), (list[float], [2**60]), (float, Decimal("0.5")),
        (list[float] | list[int], [2**53 + 1]), (HttpUrl, URL), (dict[str, int], Counter(a=1)),
        (Any, Counter(a=1)), (set[Any], {(1, (2, 3))}), (dict[Any, int], {(1, 2): 3}),
    ],
)  # fmt: skip
def test_a_value_that_comes_back_equal_is_stored(caplog, kind: Any, value: Any) -> None:
    assert stored(kind, value) == value
    assert not caplog.messages


@pytest.mark.parametrize("way", [stored, sent])
@pytest.mark.parametrize(
    ("kind", "value", "declared"),
    [
        (Sequence[int], (1, 2), [1, 2]),
        (HttpUrl, "https://example.org/a", URL),
        (UUID, str(UUID(int=1)), UUID(int=1)),
        (Seat, {"row": 2}, Seat(2)),
        (Seat, make_dataclass("Seat", ["row", "removed"])(2, 3), Seat(2)),
    ],
)
def test_a_value_may_become_its_declared_type(way, kind: Any, value: Any, declared: Any) -> None:
    assert way(kind, value) == declared


@pytest.mark.parametrize("way", [stored, sent])
def test_an_undeclared_key_is_refused(way) -> None:
    with pytest.raises(TypeError, match="Seat does not declare 'is_admin'"):
        way(Seat, {"row": 2, "is_admin": True})


def test_a_redis_clients_number_in_any_stays_one_beside_a_decimal() -> None:
    form = form_of(make_dataclass("Sale", [("price", Decimal), ("notes", dict[str, Any])]))
    sale = form.fetch(form.keep(form.read('{"price":1.50,"notes":{"weight":1.50}}')))
    assert repr((sale.price, sale.notes)) == "(Decimal('1.50'), {'weight': 1.5})"


class Place(NamedTuple):
    row: int = 1


class LabelledPlace(Place):
    pass


class Labelled:
    __slots__ = ("note",)


@pytest.mark.parametrize("way", [stored, sent])
@pytest.mark.parametrize(
    "kind",
    [
        Seat,
        LabelledPlace,
        attrs.make_class("Ticket", {"row": attrs.field(default=1, type=int)}),
        make_dataclass("Ticket", [("row", int, 1)], bases=(Labelled,), slots=True),
    ],
)
def test_an_attribute_that_is_no_field_is_refused_at_any_depth(way, kind: Any) -> None:
    record = kind()
    assert way(list[kind | None], [record]) == [record]
    record.note = "urgent"
    with pytest.raises(TypeError, match=r"\.note is not a field"):
        way(list[kind | None], [record])


def test_a_stale_or_ever_changing_attribute_keeps_no_write_from_a_record() -> None:
    loads = repeat(0)

    @dataclass
    class Cart:
        prices: list[int] = field(default_factory=list)

        def __post_init__(self) -> None:
            self.total, self.load = sum(self.prices), next(loads)

    run = Bench(machine({"t": dict[int, Cart]}))
    run(lambda m: m.t.update({1: Cart([5])}))
    loads = count(1)
    run(lambda m: m.t[1].prices.append(2))
    assert run(lambda m: m.t[1].total) == 7
    run(lambda m: m.t[1].prices.clear())
    assert run(lambda m: m.t[1].total) == 0


class Visit(BaseModel):
    page: str = "home"
    _seen: int = 0


class ReturnVisit(Visit):
    pass


class TitledVisit(Visit):
    _title: str = ""

    def model_post_init(self, context: Any) -> None:
        self._title = self.page.title()


class BareVisit(BaseModel):
    _seen: int

    def model_post_init(self, context: Any) -> None:
        pass


@pytest.mark.parametrize("kind", [ReturnVisit, TitledVisit, BareVisit])
def test_a_changed_private_attribute_is_refused(kind: Any) -> None:
    visit = stored(kind, kind())
    visit._seen = 5
    with pytest.raises(TypeError, match=f"{kind.__name__}._seen is not a field"):
        stored(kind, visit)


def test_a_deleted_private_attribute_is_refused_if_it_has_a_default() -> None:
    visit = Visit()
    del visit._seen
    with pytest.raises(TypeError, match="_seen is not a field"):
        stored(Visit, visit)


def test_a_private_attribute_with_an_equal_default_is_no_loss() -> None:
    class Cached(BaseModel):
        _cache: dict[str, int] = PrivateAttr(default_factory=lambda: {"a": 1})

    assert stored(Cached, Cached()) == Cached()


def test_a_replaced_method_is_refused() -> None:
    class Greeter(BaseModel, extra="allow"):
        def greet(self) -> str:
            return "hello"

    greeter = Greeter()
    greeter.greet = lambda: "hi"
    with pytest.raises(TypeError, match="greet is not a field"):
        stored(Greeter, greeter)


class Patch(BaseModel):
    name: str | None = None
    step: Step = Step()


@pytest.mark.parametrize("way", [stored, sent, answered])
@pytest.mark.parametrize(
    "given", [{}, {"name": None}, {"step": {}}, {"name": "a", "step": {"tries": 0}}]
)
def test_a_model_remembers_which_fields_are_set(way, given: dict[str, Any]) -> None:
    assert way(Patch, Patch(**given)).model_dump(exclude_unset=True) == given


def test_a_field_that_a_model_has_gained_is_not_set() -> None:
    earlier = model(int)
    later = create_model("Holder", value=(int, ...), note=(str, ""))
    assert form_of(later).fetch(form_of(earlier).keep(earlier(value=1))).model_fields_set == {
        "value"
    }


class Numbers:
    def __init__(self, numbers: Iterable[int]) -> None:
        self._numbers = iter(numbers)

    def __iter__(self) -> Numbers:
        return self

    def __next__(self) -> int:
        return next(self._numbers)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.no_info_after_validator_function(cls, handler(Iterable[int]))


def test_an_iterator_comes_back_with_its_items() -> None:
    assert [*stored(Numbers, Numbers([1, 2]))] == [1, 2]


@pytest.mark.parametrize("kind", [Moment, datetime])
def test_an_index_that_sorts_times_as_text_is_refused(kind: Any) -> None:
    row = make_dataclass("Run", [("start", kind)])
    made = machine({"t": dict[int, row], "by_start": Index[row]}, {"by_start": Index("t", "start")})
    assert ("M.by_start would sort" in refusal_of_machines([made])) == (kind is Moment)
