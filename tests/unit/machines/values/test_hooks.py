"""A record's hook runs at every load, and changes no stored field."""

from __future__ import annotations

from dataclasses import dataclass

from pyraft_fast.machines._values.arguments import ArgumentIntake
from pyraft_fast.machines._values.value_type import ValueType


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
    invoice = form.fetch(form.keep(Invoice([Line(10)])))
    assert (invoice.lines, invoice.total) == ([Line(20), Line(1)], 21)
    assert invoice.first is invoice.lines[0]


def test_such_a_hook_completes_a_redis_clients_argument_before_the_log() -> None:
    form = ValueType(Invoice, "test")
    word = ArgumentIntake(form, "invoice").prepare('{"lines": [{"cents": 10}]}', False)
    assert form.is_prepared(word) and form.read(word).lines == [Line(20), Line(1)]
