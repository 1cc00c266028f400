"""The status page's search for keys."""

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._server.clients.browsing.keys import search_step
from pyraft_fast._server.clients.browsing.values import LENGTH_MAX, describe
from pyraft_fast._store.store import Store


@pytest.mark.parametrize("pattern", ["*", "kept:*7"])
def test_each_key_is_found_once_while_others_come_and_go(pattern: str) -> None:
    """There are enough keys that SCAN's index takes several steps."""
    store = Store()
    count = 2 * thresholds.scan_step_keys + 1
    for number in range(count):
        store.put(f"kept:{number}", "value")
    found: list[str] = []
    cursor, steps = 0, 0
    while cursor is not None:
        step = search_step(store, "default", 0, pattern, cursor, 500)
        assert len(step["rows"]) <= 500
        found += [row["key"] for row in step["rows"] if row["key"].startswith("kept:")]
        cursor, steps = step["next"], steps + 1
        store.put(f"passing:{steps}", "value")
        store.delete(f"passing:{steps - 1}")
    numbers = range(count) if pattern == "*" else range(7, count, 10)
    assert sorted(found) == sorted(f"kept:{number}" for number in numbers)


def names(store: Store, pattern: str) -> list[str]:
    return sorted(row["key"] for row in search_step(store, "default", 0, pattern, 0, 100)["rows"])


@pytest.mark.parametrize(
    "key", ["cart[1]", "a\\b", "a\\xff", "\udcff\0\n", "\x9b", "api_keys:a", "[" + "\udcff" * 500]
)
def test_a_key_is_found_as_it_is_shown(key: str) -> None:
    store = Store()
    store.put(key, "value")
    (shown,) = names(store, "*")
    store.put("other", "value")
    assert names(store, shown) == [shown] and "redacted" not in shown


def test_a_pattern_also_means_what_it_does_to_redis() -> None:
    store = Store()
    for key in ("cart1", "cart2", "cart[1]:total"):
        store.put(key, "value")
    assert names(store, "cart[1]*") == ["cart1", "cart[1]:total"]
    assert names(store, r"cart\[*") == ["cart[1]:total"]


@pytest.mark.parametrize(
    ("value", "size", "start"),
    [
        (42, 2, "42"),
        ("Zoë\u202e", 7, "Zoë\\u202e"),
        ("é" * 500, 1000, "é" * LENGTH_MAX + "…"),
        ('{"id": 1, "password": "sesame"}', 31, '{"id": 1, "password": (redacted)'),
        ([None, True, b"\xff", {1: 2.5}], 4, '[null, true, "\\xff", {"1": 2.5}]'),
        (['a", "b', "\\"], 2, r'["a\", \"b", "\\"]'),
        ({"api_keys:a": "sesame", '"': 1}, 2, r'{"api_keys:a": (redacted), "\"": 1}'),
    ],
    ids=["number", "reordering", "long", "secret", "nested", "quotes", "fields"],
)
def test_a_value_becomes_one_printable_line(value: object, size: int, start: str) -> None:
    store = Store()
    store.put("key", value)
    assert describe(store, "key")[1:] == (size, start)
