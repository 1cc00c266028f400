"""Values whose stored form could be read as something else come back equal, or are refused."""

from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import date
from typing import Any

import pytest

from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine


@dataclass(frozen=True)
class Point:
    x: int


@dataclass(frozen=True)
class Route:
    stops: tuple


@dataclass(frozen=True)
class Label:
    name: str
    details: Any = field(compare=False)


def stored(kind, value, **options):
    bench = Bench(machine({"t": dict[str, kind]}), **options).migrate()
    bench(lambda m: m.t.update(item=value))
    return bench(lambda m: m.t["item"])


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (set, {(1, 2), 3, "a"}),
        (frozenset[Any], frozenset({(1, (2, "b"))})),
        (set[tuple], {((1, 2), 3)}),
        (dict[str | tuple[int, int], int], {"draft": 1, (1, 2): 3}),
        (deque[dict[str, int]], deque([{"@maxlen": 0}, {"a": 1}], maxlen=5)),
    ],
)
def test_it_comes_back_equal(kind, value):
    assert stored(kind, value) == value


def test_a_list_that_a_set_can_hold_stays_a_list():
    (label,) = stored(set[Label], {Label("a", [1, 2])})
    assert label.details == [1, 2]


@pytest.mark.parametrize(
    ("kind", "value", "advice", "advised"),
    [
        (set, {Point(1)}, "declare its own type", set[Point]),
        (dict[str | tuple[int, int], int], {"[1,2]": 1}, "only str", dict[str, int]),
        (Counter[str | Point], {"{name}": 1}, "only str", Counter[str]),
        (deque[dict[str, int]], [{"@maxlen": 0}, {"a": 1}], "a list", list[dict[str, int]]),
        (deque[Any], ({"@maxlen": "x"},), "a list", tuple[Any, ...]),
    ],
)
def test_it_is_refused_with_advice_that_works(kind, value, advice, advised):
    with pytest.raises(CommandError, match=advice):
        stored(kind, value)
    assert stored(advised, value) == value


def test_level_8_stores_and_reads_them_as_its_release_did():
    """A write that a handler calls runs on every node, and again in each replay."""
    assert stored(dict[str | tuple[int, int], int], {"[1,2]": 1}, level=8) == {(1, 2): 1}
    assert stored(deque[dict[str, int]], [{"@maxlen": 0}], level=8) == deque()
    with pytest.raises(TypeError, match="unhashable"):
        stored(set, {(1, 2)}, level=8)


def test_a_record_that_would_lose_its_hash_is_refused():
    with pytest.raises(CommandError, match="a tuple would come back as a list"):
        stored(set[Route], {Route(((1, 2),))})


Room, Desk = (make_dataclass(name, [("number", int)], frozen=True) for name in ("Room", "Desk"))


@pytest.mark.parametrize(
    ("kind", "key"),
    [
        (Room, lambda cls: cls(1)),
        (Room | None, lambda cls: cls(1)),
        (tuple[Room | int, int], lambda cls: (cls(1), 2)),
    ],
)
def test_a_key_of_another_class_replaces_no_item(kind, key):
    bench = Bench(machine({"t": dict[kind, int]})).migrate()
    bench(lambda m: m.t.update({key(Room): 1}))
    with pytest.raises((CommandError, TypeError), match="would come back as"):
        bench(lambda m: m.t.update({key(Desk): 2}))
    assert bench(lambda m: m.t.copy()) == {key(Room): 1}


@pytest.mark.parametrize(
    ("kind", "key", "exact"),
    [
        (Any, (1, 2), tuple[int, int]),
        (Any, date(2027, 5, 1), date),
        (tuple, (date(2027, 5, 1), 1), tuple[date, int]),
        (str | float, 1.5, float),
        (str | tuple[int, int], "[1,2]", str),
    ],
)
def test_a_key_of_a_machines_dict_that_would_change_is_refused(kind, key, exact):
    bench = Bench(machine({"t": dict[kind, int]})).migrate()
    with pytest.raises(CommandError, match=r"of m\.t would come back as"):
        bench(lambda m: m.t.update({key: 1}))
    assert bench(lambda m: (key in m.t, len(m.t))) == (False, 0)

    bench = Bench(machine({"t": dict[exact, int]})).migrate()
    bench(lambda m: m.t.update({key: 2}))
    assert bench(lambda m: m.t.copy()) == {key: 2}


def test_a_key_does_not_find_the_item_of_one_with_the_same_text():
    bench = Bench(machine({"t": dict[int | str, int]})).migrate()
    bench(lambda m: m.t.update({"7": 1}))
    with pytest.raises(CommandError, match=r"the key 7 of m\.t would come back as '7'"):
        bench(lambda m: m.t.get(7))


@pytest.mark.parametrize(("kind", "value"), [(set[list[int]], [[1]]), (set[Sequence[int]], {(1,)})])
def test_a_set_that_could_not_be_read_is_refused(kind, value):
    with pytest.raises(CommandError, match="without a hash: declare a tuple"):
        stored(kind, value)
