"""Commands that pop from the first non-empty key give the same replies as redis-server."""

from __future__ import annotations

from typing import Any

import pytest

from tests.worker.fake_node import FakeNode
from tests.worker.test_differential import Command, Dealer, lists, numeric, of_redis, ours, zsets


def popping(d: Dealer) -> Command:
    k, count = d.key, d.maybe(["COUNT", d.count()], ["x"])
    seconds = d.pick("0.001", "0.001", "0.001", "-1", "x")  # Redis calls 1e99 negative
    keys = d.some(k)
    many = [d.pick(str(len(keys)), str(len(keys)), "0", "x", "9"), *keys]
    ends, scores = d.pick("LEFT", "right", "x"), d.pick("MIN", "max", "x")
    return d.dice.choice(
        [
            lambda: [d.pick("blpop", "brpop", "bzpopmin", "bzpopmax"), *keys, seconds],
            lambda: ["blmove", k(), k(), ends, d.pick("left", "RIGHT"), seconds],
            lambda: ["brpoplpush", k(), k(), seconds],
            lambda: ["lmpop", *many, ends, *count],
            lambda: ["zmpop", *many, scores, *count],
            lambda: ["blmpop", seconds, *many, ends, *count],
            lambda: ["bzmpop", seconds, *many, scores, *count],
        ]
    )()


def deep(reply: Any) -> Any:
    return [deep(part) for part in reply] if isinstance(reply, list) else numeric(reply)


@pytest.mark.parametrize("seed", range(4))
def test_same_replies_as_redis(redis_client: Any, seed: int) -> None:
    dealer, node = Dealer(seed), FakeNode()
    redis_client.flushall()
    for turn in range(600):
        command = dealer.dice.choice([popping, popping, lists, zsets])(dealer)
        theirs = deep(of_redis(redis_client, command))
        mine = ours(node, command)
        if command[0] not in ("zscan", "zrandmember"):
            assert deep(mine) == theirs, f"turn {turn}: {command}"
