"""Comparing states, and finding where two values start to differ."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._native._keyspace import Deadlines, Keyspace, KeyTracker
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet
from pyraft_fast._tools.replay import states
from pyraft_fast._tools.replay.differences import difference, pack_value
from pyraft_fast.errors import CommandError

KEYS = st.one_of(st.integers(0, 50), st.text("ab", max_size=3), st.tuples(st.integers(0, 3)))
DATA = st.dictionaries(KEYS, st.integers(0, 2), max_size=40)


@given(DATA, DATA, st.integers(1, 5))
def test_the_keys_that_differ_are_found_whatever_their_order(
    one: dict[Any, int], other: dict[Any, int], size: int
) -> None:
    """The oracle compares the two dicts key by key. No key may be reported twice."""
    both = (states.blocks(data.items(), size) for data in (one, other))
    found = states.differing(*both)
    wanted = {key for key in {**one, **other} if one.get(key) != other.get(key)}
    assert set(found) == wanted
    assert len(found) == len(wanted)


@pytest.mark.parametrize(
    ("before", "after", "wanted"),
    [
        ("a", "b", ("", "'a'", "'b'")),
        (1, 1.0, ("", "1", "1.0")),
        ({"a": {"b": [1, 2]}, "c": 3}, {"a": {"b": [1, 3]}, "c": 3}, ("['a']['b'][1]", "2", "3")),
        ({"a": 1}, {"a": 1, "b": 2}, ("['b']", "nothing", "2")),
        (RedisList("ab"), RedisList("abc"), ("[2]", "nothing", "'c'")),
        (RedisSet("ab"), RedisSet("a"), ("['b']", "there", "nothing")),
        (SortedSet([("m", 1.0)]), SortedSet([("m", 2.0)]), ("['m']", "1.0", "2.0")),
        ("x" * 500 + "a", "x" * 500 + "b", ("[500:]", "'a'", "'b'")),
        ("\x1b[2J", "\r\n", ("", r"'\x1b[2J'", r"'\r\n'")),
        (CommandError("no"), None, ("", "error: ERR no", "None")),
        ({1, 2}, [], ("", "{1, 2}", "[]")),
    ],
)
def test_the_first_difference_between_two_values_is_found(
    before: Any, after: Any, wanted: tuple[str, str, str]
) -> None:
    assert difference(pack_value(before), pack_value(after)) == wanted


def test_changed_keys_are_told_apart_from_keys_that_were_only_read() -> None:
    notes = KeyTracker()
    data = Keyspace(notes)
    data.update(text="a", one=[1], other=[2], gone=3)
    notes.digest.begin()
    assert data["text"] == "a"
    data["one"].append(1)
    assert data["other"] == [2]
    del data["gone"]
    data["new"] = {}
    assert notes.digest.touched(data) == (["gone", "new", "one"], ["other"])
    notes.digest.begin()
    data.clear()
    assert notes.digest.touched(data) is None
    notes.digest.end("clear", data, Deadlines(notes))
