"""A machine's dicts at level 4, before they acted like Python's."""

from typing import Any

import pytest

from pyraft_fast import Index, Table
from pyraft_fast._store.agreement import Agreement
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


def test_an_entry_of_level_4_drains_as_it_did() -> None:
    assert filled(level=4)(drain) == 0


def test_a_loop_of_level_4_goes_through_a_copy() -> None:
    assert filled(level=4)(lambda m: [m.a.pop(key) for key in m.a]) == [2, 1]


@pytest.mark.parametrize(("level", "first"), [(4, 10), (5, 9)])
def test_equal_items_follow_the_text_of_their_keys_at_level_4(level: int, first: int) -> None:
    run = Bench(machine({"t": dict[int, str]}, {"order": Index("t")}), level=4)
    run(lambda m: m.t.update({9: "a", 10: "a"}))
    assert run(lambda m: m.order.keys(limit=1)) == [10]
    run.node.store.agree(Agreement(level))
    assert run(lambda m: m.order.keys(limit=1)) == [first]
