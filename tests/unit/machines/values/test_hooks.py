"""A record's hook runs at every load, and changes no stored field."""

import itertools
from dataclasses import dataclass
from typing import Any

import pytest
from pydantic import BaseModel

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.arguments import ArgumentIntake
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.value_type import ValueType
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.lookup import Lookup


@dataclass
class Line:
    cents: int


def add_up(invoice: Invoice) -> None:
    invoice.total, invoice.first = sum(line.cents for line in invoice.lines), invoice.lines[0]
    invoice.lines[0].cents *= 2
    invoice.lines.append(Line(1))


@dataclass
class Invoice:
    lines: list[Line]
    total = 0

    def __post_init__(self) -> None:
        add_up(self)


def test_a_hook_may_leave_its_work_to_a_function() -> None:
    form = ValueType(Invoice, "test")
    invoice = form.fetch(encode(Invoice([Line(10)])))
    assert (invoice.lines, invoice.total) == ([Line(20), Line(1)], 21)
    assert invoice.first is invoice.lines[0]


def test_such_a_hook_completes_a_redis_clients_argument_before_the_log() -> None:
    form = ValueType(Invoice, "test")
    word = ArgumentIntake(form, "invoice").prepare('{"lines": [{"cents": 10}]}', False)
    assert form.is_prepared(word) and form.read(word).lines == [Line(20), Line(1)]


@dataclass
class Order:
    lines: list[Line]

    def __post_init__(self) -> None:
        self.lookup = Lookup(self.lines)
        self.total = sum(line.cents for line in self.lines)
        self.by_position = dict(enumerate(self.lines))


class CopyingOrder(Order):
    def __post_init__(self) -> None:
        self.lines = [Line(line.cents) for line in self.lines]
        super().__post_init__()


class SortingOrder(Order):
    def __post_init__(self) -> None:
        self.lines.sort(key=lambda line: line.cents)
        super().__post_init__()


class ModelOrder(BaseModel):
    lines: list[Line]
    _lookup: Any = None

    def model_post_init(self, context: Any) -> None:
        self._lookup = Lookup(self.lines)

    @property
    def lookup(self) -> Any:
        return self._lookup


@pytest.mark.parametrize("kind", [Order, CopyingOrder, SortingOrder, ModelOrder])
def test_a_change_through_any_helper_is_stored_without_a_warning(kind: Any, caplog) -> None:
    def change_after_the_loop(m: Any) -> None:
        for lookup in [order.lookup for order in m.t.values()]:
            lookup.get().append(Line(0))
            lookup.get()[0].cents += 1

    run = Bench(machine({"t": dict[int, kind]}))
    run(lambda m: m.t.update({key: kind(lines=[Line(1)]) for key in range(10)}))
    run(change_after_the_loop)
    run(change_after_the_loop)
    assert run(lambda m: [one.lines for one in m.t.values()]) == [[Line(3), Line(0), Line(0)]] * 10
    assert not caplog.messages


@pytest.mark.parametrize("is_new", [False, True])
def test_a_change_to_what_the_hook_sets_is_refused(is_new: bool) -> None:
    @dataclass
    class Account:
        def __post_init__(self) -> None:
            self.history = [] if is_new else ["opened"]

    run = Bench(machine({"t": dict[int, Account]}))
    if not is_new:
        run(lambda m: m.t.setdefault(1, Account()))
    with pytest.raises(CommandError, match=r"Account\.history is not a field"):
        run(lambda m: m.t.setdefault(1, Account()).history.append("paid"))


@pytest.mark.parametrize("kind", [Order, ModelOrder])
def test_the_log_of_release_0_8_keeps_its_effect(kind: Any) -> None:
    """A handler's call runs on every node, so the change must be lost there too."""
    run = Bench(machine({"t": dict[int, kind]}), level=8)
    run(lambda m: m.t.update({1: kind(lines=[Line(1)])}))
    run(lambda m: m.t[1].lookup.get().append(Line(2)))
    assert run(lambda m: m.t[1].lines) == [Line(1)]


@pytest.mark.parametrize(
    "name, use", [("push", lambda log: log.push("a")), ("ids", lambda log: next(log.ids))]
)
def test_a_lost_change_to_a_bound_method_or_a_counter_is_refused(name, use) -> None:
    @dataclass
    class Log:
        lines: list[str]

        def __post_init__(self) -> None:
            self.lines = []
            self.push, self.ids = self.lines.append, itertools.count()

    run = Bench(machine({"t": dict[int, Log]}))
    run(lambda m: m.t.setdefault(1, Log([])).push("first"))
    with pytest.raises(CommandError, match=f"Log.{name} is not a field"):
        run(lambda m: use(m.t[1]))
