"""A value that is accepted although it changes is reported once, with its place."""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Sequence
from dataclasses import make_dataclass
from datetime import datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, HttpUrl, TypeAdapter
from pydantic_core import core_schema

from pyraft_fast import Index
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.machines._values.readback import FIRST_VALUES, SAMPLE_STRIDE, ReadBack
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import machine
from tests.unit.machines.values.ways import form_of, model, sent, stored

URL = TypeAdapter(HttpUrl).validate_python("https://example.org/a")


class Seasonal(tzinfo):
    """A zone with summer time, like those of dateutil and pytz."""

    def utcoffset(self, when: datetime | None) -> timedelta | None:
        return None if when is None else timedelta(hours=2 if 3 < when.month < 11 else 1)

    def dst(self, when: datetime | None) -> None:
        return None

    def tzname(self, when: datetime | None) -> str:
        return "Seasonal"


class Moment(datetime):
    """A class of times with its own schema, like pendulum's."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.datetime_schema()


class Step(BaseModel):
    tries: int = 0


def at(zone: tzinfo) -> datetime:
    return datetime(2026, 3, 1, 9, tzinfo=zone)


BERLIN = at(ZoneInfo("Europe/Berlin"))
OFFSET = at(timezone(timedelta(hours=1)))


@pytest.mark.parametrize(
    ("kind", "value", "advice"),
    [
        (datetime, at(Seasonal()), "use zoneinfo.ZoneInfo"),
        (list[datetime | None], [at(Seasonal())], "use zoneinfo.ZoneInfo"),
        (Any, {"due": BERLIN}, "declare datetime"),
        (Any, OFFSET, "declare datetime"),
        (Moment, BERLIN, "declare datetime itself"),
        (dict[str, int], Counter(a=1), "declare its own type"),
        (Any, {Decimal(1): 1}, "declare its own type"),
        (Sequence[int], (1, 2), "declare its own type"),
        (float, 2**53 + 1, "declare int"),
        (list[float], [-(2**53) - 1], "declare int"),
        (float | None, 2**53 + 1, "declare int"),
        (float, Decimal("0.1"), "declare Decimal"),
        (HttpUrl, "https://example.org/a", "validate it first"),
    ],
)
def test_a_change_is_reported_once(caplog, kind: Any, value: Any, advice: str) -> None:
    form = form_of(kind)
    form.keep(value)
    form.keep(value)
    (message,) = caplog.messages
    assert message.startswith("test: ")
    assert advice in message


@pytest.mark.parametrize(
    ("kind", "value"),
    [(datetime, at(Seasonal())), (float, 2**53 + 1), (float | None, Decimal("0.1"))],
)
def test_a_changed_argument_is_reported(caplog, kind: Any, value: Any) -> None:
    sent(kind, value)
    assert len(caplog.messages) == 1


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (datetime, BERLIN), (datetime, OFFSET), (Any, at(ZoneInfo("UTC"))),
        (OrderedDict[str, datetime], OrderedDict(due=BERLIN)), (Any, {(1, 2): 1, None: 2}),
        (Iterable[tuple[int, datetime]], [(1, BERLIN)]), (OrderedDict[str, Step], {"a": Step()}),
        (float, 2**53), (list[float], [2**60]), (float, Decimal("0.5")),
        (list[float] | list[int], [2**53 + 1]), (HttpUrl, URL),
    ],
)  # fmt: skip
def test_a_value_that_is_kept_is_not_reported(caplog, kind: Any, value: Any) -> None:
    assert stored(kind, value) == value
    assert not caplog.messages


def test_each_field_is_reported_once_by_name(caplog) -> None:
    invoice = make_dataclass("Invoice", [("extras", Any), ("notes", dict[str, Any])])
    value = invoice(Decimal(1), {"vat": Decimal(2), "pair": (1, 2)})
    stored(invoice, value)
    stored(list[invoice], [value])
    holder = model(int, extra="allow")
    stored(holder, holder(value=1, vat=Decimal(2)))
    places = [message.partition(":")[0] for message in caplog.messages]
    assert places == ["Invoice.extras", "Invoice.notes", "Holder.model_extra"]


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
def test_a_private_attribute_is_reported_unless_the_hook_derives_it(caplog, kind: Any) -> None:
    visit = stored(kind, kind())
    assert not caplog.messages
    visit._seen = 5
    stored(kind, visit)
    assert caplog.messages == [f"{kind.__name__} does not declare '_seen', so that is not stored"]


def test_a_deleted_private_attribute_is_reported_if_it_has_a_default(caplog) -> None:
    visit = Visit()
    del visit._seen
    assert stored(Visit, visit)._seen == 0
    assert caplog.messages == [
        "Visit._seen: it was deleted, but comes back with its default: make it a field"
    ]


def test_a_replaced_method_is_reported(caplog) -> None:
    class Greeter(BaseModel, extra="allow"):
        def greet(self) -> str:
            return "hello"

    greeter = Greeter()
    greeter.greet = lambda: "hi"
    assert stored(Greeter, greeter).greet() == "hello"
    assert caplog.messages == ["Greeter does not declare 'greet', so that is not stored"]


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


def test_an_iterator_is_reported(caplog) -> None:
    assert [*stored(Numbers, Numbers([1, 2]))] == [1, 2]
    assert caplog.messages == [
        "test: a Numbers is an iterator, which storing uses up: declare a list"
    ]


@pytest.mark.parametrize("kind", [Moment, datetime])
def test_an_index_that_sorts_times_as_text_is_refused(kind: Any) -> None:
    row = make_dataclass("Run", [("start", kind)])
    made = machine({"t": dict[int, row], "by_start": Index[row]}, {"by_start": Index("t", "start")})
    assert ("M.by_start would sort" in refusal_of_machines([made])) == (kind is Moment)


@pytest.mark.parametrize("is_test", [False, True])
def test_production_checks_a_sample_and_a_test_cluster_everything(
    caplog, monkeypatch, is_test
) -> None:
    monkeypatch.setattr(ReadBack, "checks_all", False)
    if is_test:
        Cluster(nodes=1).close()
        caplog.clear()
    form = form_of(Any)
    for _ in range(FIRST_VALUES):
        form.keep([1])
    form.keep((1,))
    assert len(caplog.messages) == is_test
    for _ in range(SAMPLE_STRIDE):
        form.keep((1,))
    assert len(caplog.messages) == 1
