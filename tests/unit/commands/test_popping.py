"""Commands that pop from the first non-empty key give the same replies as redis-server."""

from typing import Any

import pytest

from tests.support.samples import sample
from tests.unit.commands.random_commands import Dealer, lists, popping, zsets
from tests.unit.commands.redis_replies import numeric, of_redis, ours
from tests.unit.commands.redis_versions import node_like


def deep(reply: Any) -> Any:
    return [deep(part) for part in reply] if isinstance(reply, list) else numeric(reply)


@pytest.mark.parametrize("seed", sample(2, range(4)))
@pytest.mark.usefixtures("low_thresholds")
def test_replies_match_those_of_redis(reference: Any, seed: int) -> None:
    dealer, node = Dealer(seed), node_like(reference)
    reference.flushall()
    for turn in range(600):
        command = dealer.rng.choice([popping, popping, lists, zsets])(dealer)
        theirs = deep(of_redis(reference, command))
        mine = ours(node, command)
        if command[0] not in ("zscan", "zrandmember"):
            assert deep(mine) == theirs, f"turn {turn}: {command}"
