"""`Index.by_key`, with which a job walks a dict."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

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
def test_a_bound_is_refused_rather_than_ignored(query: Any) -> None:
    with pytest.raises(TypeError, match="look the key up in its dict"):
        walking(int, int)(lambda m: query(m.order))
