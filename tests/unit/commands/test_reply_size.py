"""Estimating the size of a write's reply never fails, whatever is stored under the key."""

from typing import Any

import pytest

from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.table import CALLBACKS
from pyraft_fast.worker.redis_worker import RedisWorker
from tests.unit.commands.fake_node import FakeNode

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
        estimate, least = SPECS[name].pacing.estimate_reply, SPECS[name].pacing.estimate_words_min
        if estimate is not None:
            counts = range(max(entry[2], least - 1), (entry[3] or 4) + 1)
            said[name] = [estimate(node, [name, "k", *["3"] * (count - 1)]) for count in counts]
    return said


@pytest.mark.parametrize("kind", MADE)
def test_reply_size_estimates_accept_any_redis_type(node: FakeNode, kind: str) -> None:
    if MADE[kind]:
        node.run(*MADE[kind])
    said = weigh_all(node)
    assert {"getdel", "lpop", "rpop", "lmove", "spop", "zpopmin"} <= set(said)
    assert all(weight >= 0 for weights in said.values() for weight in weights)


@pytest.mark.parametrize("value", STORED, ids=repr)
def test_reply_size_estimates_accept_any_value_of_a_handler(node: FakeNode, value: Any) -> None:
    node.data["k"] = value
    assert all(weight >= 0 for weights in weigh_all(node).values() for weight in weights)


def test_the_reply_size_of_a_pop_is_estimated_from_its_end_of_the_sorted_set(
    node: FakeNode,
) -> None:
    node.run("zadd", "k", "1", "low", "2", "between", "3", "highest")
    said = weigh_all(node)
    assert said["zpopmin"][0] == len("low") and said["zpopmax"][0] == len("highest")


@pytest.mark.parametrize("count", [1, 100, 70_000])
def test_the_reply_size_of_a_pop_is_estimated_from_its_end_of_the_list(
    node: FakeNode, count: int
) -> None:
    node.run("rpush", "k", "first", *["between" * 20] * count, "last")
    said = weigh_all(node)
    assert said["lpop"][0] == len("first") and said["rpop"][0] == len("last")


def test_the_reply_size_of_xreadgroup_is_estimated_up_to_its_count(node: FakeNode) -> None:
    for _ in range(100):
        node.run("xadd", "k", "*", "ab", "x" * 98)
    node.run("xgroup", "create", "k", "g", "0")
    estimate = SPECS["xreadgroup"].pacing.estimate_reply
    words = ["xreadgroup", "GROUP", "g", "ann", "STREAMS", "k", ">"]
    assert estimate(node, words) == 10_000
    assert estimate(node, [*words[:4], "COUNT", "20", *words[4:]]) == 2000
    assert estimate(node, [*words[:4], "COUNT", "2", *words[4:]]) == 0


def test_the_estimate_for_a_sorted_set_does_not_walk_over_deleted_members(node: FakeNode) -> None:
    """After its first items are deleted, a dict still steps over their slots in every iteration."""
    node.run("zadd", "k", *(word for n in range(50) for word in (str(n), f"member {n}")))
    node.data["k"].scores = Uniterable(node.data["k"].scores)
    assert weigh_all(node)["zpopmin"][0] == len("member 0")


class Uniterable(dict[str, float]):
    def __iter__(self) -> Any:
        raise AssertionError("the scores of a sorted set have no order worth a walk")
