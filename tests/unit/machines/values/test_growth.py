"""A list that keeps growing is reported early, with a dict that takes its place."""

import re
from dataclasses import dataclass, field

import pytest

from tests.unit.machines.bench import Bench, machine


@dataclass
class Entry:
    text: str = "x" * 80


@dataclass
class Account:
    history: list[Entry] = field(default_factory=list)


@pytest.mark.parametrize(
    ("fields", "history", "key", "advice"),
    [
        ({"history": list[Entry]}, lambda m: m.history, int, "dict[int, Entry]"),
        (
            {"accounts": dict[str, Account]},
            lambda m: m.accounts.setdefault("ann", Account()).history,
            lambda number: ("ann", number),
            "dict[tuple[str, int], Entry]",
        ),
    ],
)
def test_the_advice_comes_once_and_works(caplog, fields, history, key, advice):
    run = Bench(machine(fields))
    for _ in range(2):
        run(lambda m: history(m).extend([Entry()] * 300))
    assert not caplog.text
    for _ in range(2):
        run(lambda m: history(m).extend([Entry()] * 300))
    assert re.findall(r"holds 900 elements.*declare `history: (.*)`", caplog.text) == [advice]

    run = Bench(machine({"history": eval(advice)}))
    run(lambda m: m.history.update({key(number): Entry() for number in range(13_000)}))
    assert len(caplog.records) == 1


def test_a_long_text_is_not_reported(caplog):
    run = Bench(machine({"entry": Entry}))
    for size in (100_000, 200_000):
        run(lambda m, size=size: setattr(m, "entry", Entry("x" * size)))
    assert not caplog.text
