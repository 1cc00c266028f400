"""Commands that pop from the first non-empty key give the same replies as redis-server."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.random_commands import Dealer, lists, popping, zsets
from tests.unit.commands.redis_replies import numeric, of_redis, ours


def deep(reply: Any) -> Any:
    return [deep(part) for part in reply] if isinstance(reply, list) else numeric(reply)


@pytest.mark.parametrize("seed", range(4))
def test_replies_match_those_of_redis(redis_client: Any, seed: int) -> None:
    dealer, node = Dealer(seed), FakeNode()
    redis_client.flushall()
    for turn in range(600):
        command = dealer.rng.choice([popping, popping, lists, zsets])(dealer)
        theirs = deep(of_redis(redis_client, command))
        mine = ours(node, command)
        if command[0] not in ("zscan", "zrandmember"):
            assert deep(mine) == theirs, f"turn {turn}: {command}"
