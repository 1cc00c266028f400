"""A machine's dicts act like Python's."""

from __future__ import annotations

from collections import Counter, defaultdict
from copy import copy, deepcopy
from typing import Any

import pytest

from pyraft_fast import Index, Table
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine

FIELDS = {"a": Table[str, int], "b": dict[str, int], "all": dict[str, dict[str, int]]}


def filled(**options: Any) -> Bench:
    run = Bench(machine(FIELDS, {"order": Index("a")}), **options)
    run(lambda m: (m.a.update(x=2, y=1), m.b.update(z=3)))
    return run


def drain(m: Any) -> int:
    batch, m.a = m.a, {}
    m.b.update(batch)
    return len(batch)


def test_a_drained_dict_keeps_its_items() -> None:
    run = filled()
    assert run(drain) == 2
    assert run(lambda m: (m.a.copy(), m.b.copy())) == ({}, {"z": 3, "x": 2, "y": 1})


def test_an_entry_of_level_4_drains_as_it_did() -> None:
    assert filled(level=4)(drain) == 0


def test_swapped_dicts_keep_their_items_and_expiry() -> None:
    def swap(m: Any) -> list[str]:
        m.a.expire("x", 9)
        m.a, m.b = m.b, m.a
        return m.order.keys()

    run = filled()
    assert run(swap) == run(lambda m: m.order.keys()) == ["z"]
    assert run(lambda m: [(key, m.b.seconds_left(key)) for key in m.b]) == [("x", 9), ("y", None)]


def test_a_dict_can_be_filed_and_then_replaced() -> None:
    def close(m: Any) -> None:
        m.all["may"] = m.a
        m.a = new = {}
        new["w"] = 7
        m.a.expire("w", 5)

    run = filled()
    run(close)
    assert run(lambda m: m.all["may"]) == {"x": 2, "y": 1}
    assert run(lambda m: (m.a.copy(), m.a.seconds_left("w"))) == ({"w": 7}, 5)


@pytest.mark.parametrize("make", [copy, deepcopy])
def test_a_copy_keeps_its_items(make: Any) -> None:
    assert filled()(lambda m: (make(m.a), m.a.clear())[0]) == {"x": 2, "y": 1}


def test_an_assigned_dict_keeps_the_declared_default() -> None:
    def restart(m: Any) -> None:
        m.hits, m.tags = {}, {}
        m.hits["a"] += 1
        m.tags["a"].append(1)

    run = Bench(machine({"hits": Counter[str], "tags": defaultdict[str, list[int]]}))
    run(restart)
    assert run(lambda m: (m.hits.copy(), m.tags.copy())) == ({"a": 1}, {"a": [1]})


@pytest.mark.parametrize(
    ("statement", "error", "message"),
    [
        (lambda m: setattr(m, "a", m.b), CommandError, "m.a and m.b the same dict"),
        (lambda m: setattr(m, "a", {"x": "two"}), CommandError, r"cannot store m.a\['x'\]"),
        (lambda m: (setattr(m, "a", {}), 1 / 0), ZeroDivisionError, "division"),
        (lambda m: delattr(m, "a"), AttributeError, r"use a.clear\(\)"),
    ],
)
def test_a_failed_assignment_changes_nothing(statement: Any, error: Any, message: str) -> None:
    run = filled()
    with pytest.raises(error, match=message):
        run(statement)
    assert run(lambda m: (m.a.copy(), m.b.copy())) == ({"x": 2, "y": 1}, {"z": 3})
