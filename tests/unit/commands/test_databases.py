"""Databases as separate stores: swapping their keys, and how digests see that."""

import random
from typing import Any

import pytest

from pyraft_fast._native._keyspace import Keyspace
from pyraft_fast._store.databases import COUNT_FIRST
from pyraft_fast._store.store import Store
from pyraft_fast.errors import StorageError


def test_keyspaces_that_exchange_their_keys_stay_dicts() -> None:
    """The oracle is a pair of plain dicts, which trade places whenever the keyspaces exchange their
    keys."""
    rng = random.Random(1)
    ours = [Keyspace(), Keyspace()]
    plain: list[dict[Any, Any]] = [{}, {}]
    for number in range(20_000):
        at, key = rng.randrange(2), f"k{rng.randrange(300)}"
        if rng.random() < 0.05:
            ours[0].exchange(ours[1])
            plain.reverse()
        elif rng.random() < 0.4:
            assert ours[at].pop(key, None) == plain[at].pop(key, None)
        else:
            ours[at][key] = plain[at][key] = [number]
        if rng.random() < 0.003:
            ours[at].clear()
            plain[at].clear()
        assert len(ours[at]) == len(plain[at])
    assert [list(one.items()) for one in ours] == [list(one.items()) for one in plain]
    ours[0].exchange(ours[0])
    assert ours[0] == plain[0]


def test_changes_in_another_database_are_recorded_on_request() -> None:
    def words(value: str, number: int = 1) -> list[Any]:
        databases = Store().databases
        databases.enter(0).agree(databases.enter(0).agreement._replace(level=2))
        databases.is_digesting = True
        databases.change(number, "move", lambda store: store.put("k", value))
        return databases.take_touched()

    name, word = words("a")
    assert name == "move in database 1"
    assert words("a") == [name, word]
    assert words("b") != [name, word]
    assert words("a", 2)[1] != word
    databases = Store().databases
    databases.enter(0).agree(databases.enter(0).agreement._replace(level=2))
    databases.change(1, "move", lambda store: store.put("k", "a"))
    assert databases.take_touched() == []


@pytest.mark.parametrize("item", [(-1, None), ("", None), (10_000, None), (0, "16")])
def test_a_malformed_database_in_a_snapshot_is_refused(item: tuple[Any, Any]) -> None:
    databases = Store().databases
    with pytest.raises(StorageError, match="a snapshot has an invalid database"):
        databases.load(*item)
    assert databases.count == COUNT_FIRST
