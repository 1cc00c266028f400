"""A machine's dicts act like Python's."""

import tracemalloc
from collections import Counter, defaultdict
from copy import copy, deepcopy
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pydantic import BaseModel

from pyraft_fast import Index, Table
from pyraft_fast._native._borrow import Loop
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.rules import MachineRules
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
    def copy_and_clear(m: Any) -> Any:
        copied = make(m.a)
        m.a.clear()
        return copied

    assert filled()(copy_and_clear) == {"x": 2, "y": 1}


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


@dataclass
class Cart:
    count: int
    lines: list[list[int]]


class Basket(BaseModel):
    count: int
    lines: list[list[int]]


@pytest.mark.parametrize("make", [Cart, Basket])
def test_a_loop_holds_only_what_it_changes_or_keeps(make: Any) -> None:
    def search(m: Any) -> None:
        tracemalloc.start()
        kept = [one.lines[0] for key, one in m.t.items() if key == 700]
        for one in m.t.values():
            if one.count == 900:
                one.lines[0].append(1)
        peak_bytes = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        assert peak_bytes < 200_000
        kept[0].append(2)

    run = Bench(machine({"t": dict[int, make]}))
    run(lambda m: m.t.update({key: make(count=key, lines=[[]]) for key in range(2000)}))
    run(search)
    assert run(lambda m: [one.lines for one in m.t.values() if one.lines[0]]) == [[[2]], [[1]]]


@pytest.mark.parametrize("level", [8, 9])
@pytest.mark.parametrize(
    ("kind", "make"), [(list[int], list), (set[int], set), (dict[int, None], dict.fromkeys)]
)
def test_a_loop_stores_the_removal_of_any_number(kind: Any, make: Any, level: int) -> None:
    run = Bench(machine({"t": dict[int, kind]}), level=level)
    run(lambda m: m.t.update({number: make([number]) for number in range(20)}))
    run(clear_each)
    assert run(nonempty_keys) == []


@pytest.mark.parametrize(("level", "missed"), [(8, [2]), (9, [])])
def test_a_loop_that_a_handler_calls_follows_the_level(level: int, missed: list[int]) -> None:
    run = Bench(machine({"t": dict[int, list[int]]}), level=level)
    run(lambda m: m.t.update({number: [number] for number in range(20)}))
    run.store.tracker.is_applying = True
    run.directly(clear_each)
    assert run.directly(nonempty_keys) == missed


def clear_each(m: Any) -> None:
    for numbers in m.t.values():
        numbers.clear()


def nonempty_keys(m: Any) -> list[int]:
    return [key for key in m.t if m.t[key]]


@pytest.mark.parametrize("leaf", [b"x", 1.5, True, date(2030, 1, 1), Decimal(1), Path("a")])
def test_a_loop_forgets_values_with_immutable_parts(leaf: Any) -> None:
    def search(m: Any) -> int:
        assert all(one == [leaf] for one in m.t.values())
        return len(m.t.held)

    run = Bench(machine({"t": dict[int, list[type(leaf)]]}))
    run(lambda m: m.t.update({key: [leaf] for key in range(20)}))
    assert run(search) <= 1


@pytest.mark.parametrize(
    ("part", "kept"), [("text", 0), (SimpleNamespace(), 3), (object(), 3), (bytearray(), 3)]
)
def test_a_loop_keeps_values_with_a_part_of_an_unknown_class(part: object, kept: int) -> None:
    held: dict[str, object] = {}
    table = SimpleNamespace(
        fetch=lambda name: held.setdefault(name, [part]),
        held=held,
        changes={},
        assigned_names=set(),
        resizes=0,
        transaction=SimpleNamespace(read_set=[], rules=MachineRules(LEVEL)),
    )
    assert sum(map(len, Loop(table, iter("abc"), None, [], ()))) == 3
    assert len(held) == kept


def test_a_loop_cannot_outlive_its_command() -> None:
    with pytest.raises(RuntimeError, match="while they run"):
        next(filled()(lambda m: iter(m.a.values())))


@pytest.mark.parametrize("keys", [iter, lambda table: (key for key, _ in table.items())])
def test_a_loop_that_removes_keys_skips_them_and_the_new_ones(keys: Any) -> None:
    def sweep(m: Any) -> list[str]:
        m.a["z"], seen = 3, []
        for key in keys(m.a):
            seen.append(key)
            m.a["new " + key] = m.a.pop(key)
            m.a.pop("y", None)
        return seen

    assert filled()(sweep) == ["x", "z"]


@pytest.mark.parametrize("key", [(1, 2), (-1, 0), (2**64, -(2**70)), ("null", 1), ('é"\\\n', "")])
def test_a_plain_pair_has_the_same_name_on_the_short_way(key: Any) -> None:
    def check(m: Any) -> None:
        name = m.t.key_form.name(key)
        assert m.t.plain_parts and m.t.name_of(key) == m.t.find_name(key) == name
        assert m.t.key_of(name) == m.t.key_form.key(name) == key

    Bench(machine({"t": dict[tuple[type(key[0]), type(key[1])], int]}))(check)


@pytest.mark.parametrize("at", [0, 2, -1, -3, slice(1, None)])
def test_values_and_items_can_be_indexed_like_lists(at: Any) -> None:
    def check(m: Any) -> None:
        m.t[3] = "c"
        assert m.t.values()[at] == ["a", "b", "c"][at]
        assert m.t.items()[at] == [(1, "a"), (2, "b"), (3, "c")][at]
        for outside in (3, -4):
            with pytest.raises(IndexError):
                m.t.values()[outside]

    run = Bench(machine({"t": dict[int, str]}))
    run(lambda m: m.t.update({1: "a", 2: "b"}))
    run(check)
