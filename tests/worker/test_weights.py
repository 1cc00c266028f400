"""Estimating the size of a write's reply never fails, whatever is stored under the key."""

from __future__ import annotations

from typing import Any

import pytest

from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.spec import declared
from pyraft_fast.worker.table import CALLBACKS
from tests.worker.fake_node import FakeNode

MADE = {
    "missing": [],
    "string": ["set", "k", "é"],
    "list": ["rpush", "k", "a", "bb"],
    "set": ["sadd", "k", "a", "bb"],
    "hash": ["hset", "k", "f", "v"],
    "zset": ["zadd", "k", "1", "a", "2", "bb"],
    "stream": ["xadd", "k", "*", "f", "v"],
    "tree": ["tmk", "k"],
}
STORED: list[Any] = [[], ["a"], {}, {"f": "v"}, 5, None, b"\xff", ("a",)]


def weigh_all(node: FakeNode) -> dict[str, list[int]]:
    said: dict[str, list[int]] = {}
    for name, entry in RedisWorker().handler.items():
        if name in CALLBACKS:
            continue
        weigh, least = declared(entry[0]).weigh, declared(entry[0]).weigh_least
        if weigh is not None:
            counts = range(max(entry[2], least - 1), (entry[3] or 4) + 1)
            said[name] = [weigh(node, [name, "k", *["3"] * (count - 1)]) for count in counts]
    return said


@pytest.mark.parametrize("kind", MADE)
def test_any_type_of_redis_may_lie_under_the_key(node: FakeNode, kind: str) -> None:
    if MADE[kind]:
        node.run(*MADE[kind])
    said = weigh_all(node)
    assert {"getdel", "lpop", "rpop", "lmove", "spop", "zpopmin"} <= set(said)
    assert all(weight >= 0 for weights in said.values() for weight in weights)


@pytest.mark.parametrize("value", STORED, ids=repr)
def test_whatever_a_handler_stored_may_lie_under_the_key(node: FakeNode, value: Any) -> None:
    node.data["k"] = value
    assert all(weight >= 0 for weights in weigh_all(node).values() for weight in weights)


def test_a_sorted_set_is_weighed_at_the_end_it_is_taken_from(node: FakeNode) -> None:
    node.run("zadd", "k", "1", "low", "2", "between", "3", "highest")
    said = weigh_all(node)
    assert said["zpopmin"][0] == len("low") and said["zpopmax"][0] == len("highest")


def test_new_entries_for_a_group_are_weighed_as_far_as_they_are_asked_for(node: FakeNode) -> None:
    for _ in range(100):
        node.run("xadd", "k", "*", "ab", "x" * 98)
    node.run("xgroup", "create", "k", "g", "0")
    weigh = declared(RedisWorker().handler["xreadgroup"][0]).weigh
    words = ["xreadgroup", "GROUP", "g", "ann", "STREAMS", "k", ">"]
    assert weigh(node, words) == 10_000
    assert weigh(node, [*words[:4], "COUNT", "20", *words[4:]]) == 2000
    assert weigh(node, [*words[:4], "COUNT", "2", *words[4:]]) == 0


def test_weighing_a_sorted_set_does_not_walk_over_what_was_taken_before(node: FakeNode) -> None:
    """After its first items are deleted, a dict still steps over their slots in every iteration."""
    node.run("zadd", "k", *(word for n in range(50) for word in (str(n), f"member {n}")))
    node.data["k"].scores = Uniterable(node.data["k"].scores)
    assert weigh_all(node)["zpopmin"][0] == len("member 0")


class Uniterable(dict[str, float]):
    def __iter__(self) -> Any:
        raise AssertionError("the scores of a sorted set have no order worth a walk")
