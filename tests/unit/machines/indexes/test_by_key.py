"""`Index.by_key`: pages, prefixes and ranges of the keys."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from itertools import product
from typing import Any, NamedTuple

import pytest

from pyraft_fast import Index, Table
from tests.unit.machines.bench import Bench, machine


@dataclass
class Note:
    text: str | None = None


def walking(keys: Any, values: Any, **indexes: Any) -> Bench:
    return Bench(machine({"t": Table[keys, values]}, {"order": Index.by_key("t"), **indexes}))


@pytest.mark.parametrize("value", [Note(), None, b"\xff", {"a": [1]}, float("nan")], ids=repr)
@pytest.mark.parametrize(
    ("kind", "keys"),
    [(int, [-3, 0, 9, 10]), (str, ["", "a", "ab", "é"]), (tuple[int, int], [(1, 2), (2, 1)])],
)
def test_pages_follow_the_keys_whatever_the_values_are(kind: Any, keys: Any, value: Any) -> None:
    run = walking(kind, {Note: Note, bytes: bytes}.get(type(value), Any))
    run(lambda m: m.t.update(dict.fromkeys(reversed(keys), value)))
    seen, after = [], None
    for _ in keys:
        page = run(lambda m, after=after: m.order.page_items(after=after, limit=1))
        seen, after = [*seen, page.items[0][0]], page.next
    assert (seen, after) == (keys, None)


def test_an_item_that_changes_is_on_exactly_one_page() -> None:
    run = walking(int, Note, by_text=Index("t", "text"))
    run(lambda m: m.t.update({key: Note("m") for key in range(10)}))

    def step(m: Any, after: str | None) -> str | None:
        page = m.order.page_items(after=after, limit=3)
        for _, note in page.items:
            note.text += "z"
        return page.next

    after = run(lambda m: step(m, None))
    run(lambda m: m.t.pop(2))  # the item that the cursor names
    run(lambda m: setattr(m.t[7], "text", "a"))
    while after:
        after = run(lambda m, after=after: step(m, after))
    assert run(lambda m: [note.text for note in m.t.values()]) == ["mz"] * 6 + ["az", "mz", "mz"]


def test_a_write_sees_its_own_keys() -> None:
    run = walking(int, int)
    run(lambda m: m.t.update({1: 0, 3: 0}))

    def change(m: Any) -> Any:
        m.t[2] = m.t.pop(1)
        return m.order.keys(), m.order.count()

    assert run(change) == ([2, 3], 2)


@pytest.mark.parametrize(
    "query",
    [lambda order: order.keys(low=2), lambda order: order[1].count(), lambda order: order.get(1)],
)
@pytest.mark.parametrize("kind", [int | str, frozenset[int], tuple[int, ...]])
def test_keys_without_an_order_refuse_a_bound(kind: Any, query: Any) -> None:
    with pytest.raises(TypeError, match="has no order"):
        walking(kind, int)(lambda m: query(m.order))


def test_a_write_of_an_old_log_still_gets_no_range() -> None:
    run = Bench(machine({"t": dict[int, int]}, {"order": Index.by_key("t")}), level=4)
    with pytest.raises(TypeError, match="look the key up in its dict"):
        run(lambda m: m.order.keys(low=2))


@pytest.mark.parametrize(
    "keys",
    [
        [-(2**70), -3, 9, 10, 2**60 + 1],
        ["", "a", "a" * 300, "ab", "é", "😀"],
        [Decimal("-0.1"), Decimal("9.50"), Decimal(10)],
        [date(1999, 1, 1), date(2026, 1, 9), date(2026, 1, 10)],
    ],
)
def test_a_range_of_keys_is_inclusive(keys: list[Any]) -> None:
    run = walking(type(keys[0]), int)
    run(lambda m: m.t.update(dict.fromkeys(keys[::2], 7)))

    def check(m: Any) -> None:
        m.t[keys[1]] = 7
        for low, high in product(keys, keys):
            assert m.order.keys(low=low, high=high) == sorted(
                key for key in m.t if low <= key <= high
            )
            assert m.order.count(high=high) == sum(key <= high for key in m.t)
            assert m.order.get(low) == m.order[low].get() == m.t.get(low)
        assert not m.order[None]

    run(check)


class Place(NamedTuple):
    shop: str
    order: int
    line: int


@pytest.mark.parametrize(("kind", "make"), [(tuple[str, int, int], tuple), (Place, Place._make)])
def test_a_subscript_selects_a_prefix_of_tuple_keys(kind: Any, make: Any) -> None:
    keys = [*map(make, product(["a", "ab"], [1, 9, 10, 11], [1, 2]))]
    run = walking(kind, int)
    run(lambda m: m.t.update({key: key[2] for key in reversed(keys)}))

    def check(m: Any) -> None:
        assert m.order["a"].keys() == keys[:8]
        assert m.order["a", 1].keys() == m.order["a"][1].keys() == keys[:2]
        assert m.order["a"].keys(low=9, high=10, reverse=True) == keys[5:1:-1]
        assert m.order.keys(low=("a", 11), high=("ab", 1, 1)) == keys[6:9]
        assert m.order.get(("ab", 9, 2)) == 2
        page = m.order["ab"].page_items(limit=5)
        assert [key for key, _ in m.order["ab"].page_items(after=page.next).items] == keys[13:]
        with pytest.raises(TypeError, match="int for its keys, which it sorts as str"):
            m.order[1].count()
        with pytest.raises(TypeError, match="fewer fields"):
            m.order["a", 1, 1, 1]

    run(check)


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [(iter, "values"), (len, "count"), (sorted, "values"), (lambda lines: 1 in lines, "values")],
)
def test_a_selection_says_how_to_loop_and_count(mistake: Any, advice: str) -> None:
    run = walking(tuple[int, int], int)
    run(lambda m: m.t.update({(1, 2): 3}))
    with pytest.raises(TypeError, match=rf"order\[\.\.\.\]\.{advice}\(\)"):
        run(lambda m: mistake(m.order[1]))
    assert run(lambda m: getattr(m.order[1], advice)()) in ([3], 1)
