"""Other commands treat a stream as they do in Redis."""

from typing import Any

from tests.support.peers import REDIS_7, require_version
from tests.support.samples import IS_LONG
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.random_commands import FAMILIES, KEYS, Dealer
from tests.unit.commands.redis_replies import compared, of_redis, ours


def test_commands_for_other_types_refuse_a_stream(redis_client: Any) -> None:
    require_version(redis_client, *REDIS_7, because="later ones may refuse a score such as 0x10")
    dealer = Dealer(0)
    for _ in range(900 if IS_LONG else 300):
        command = dealer.rng.choice(FAMILIES)(dealer)
        node = FakeNode()
        node.clock_ms = redis_client.time()[0] * 1000
        redis_client.flushall()
        for key in KEYS:
            made = ["xadd", key, "1-1", "f", "v"]
            assert ours(node, made) == of_redis(redis_client, made)
        theirs = compared(command, of_redis(redis_client, command))
        assert compared(command, ours(node, command)) == theirs, command
