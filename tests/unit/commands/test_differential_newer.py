"""Random commands of Redis 7.2 and later, and extreme numbers, against Valkey 9 or Redis 8.

The two word their errors differently, so here it only matters whether a command fails.
"""

from typing import Any

import pytest

from pyraft_fast._store.agreement import LEVEL, Agreement
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.random_newer_commands import COUNTS, FIELDS, PAST, STRINGS, commands
from tests.unit.commands.redis_replies import compared, of_redis, ours
from tests.unit.commands.subscribers import Subscriber, Telling, heard_of, listen


def essence(command: list[str], reply: Any) -> Any:
    if command[0] in ("zrank", "zrevrank") and isinstance(reply, list):
        return [reply[0], float(reply[1])]
    if command[0] == "zmpop" and isinstance(reply, list):
        return [reply[0], [member for member, _ in reply[1]]]
    return "error" if isinstance(reply, tuple) else compared(command, reply)


def upgraded(node: FakeNode, client: Any) -> FakeNode:
    node.store.agree(Agreement(LEVEL))
    node.clock_ms = client.time()[0] * 1000
    client.flushall()
    return node


@pytest.mark.parametrize("seed", sample(1, range(6)))
@pytest.mark.parametrize("lines", [FIELDS + PAST, STRINGS, COUNTS], ids=["hash", "string", "count"])
@pytest.mark.usefixtures("low_thresholds")
def test_replies_match_those_of_a_newer_server(newer_client: Any, lines: str, seed: int) -> None:
    node, history = upgraded(FakeNode(), newer_client), commands(lines, seed, 1500)
    for at, command in enumerate(history):
        theirs = essence(command, of_redis(newer_client, command))
        assert essence(command, ours(node, command)) == theirs, f"turn {at}: {command}"


def test_events_of_fields_match_those_of_a_newer_server(newer_client: Any) -> None:
    node = upgraded(Telling(), newer_client)
    node.store.changes.choose_events("AE")
    ear = Subscriber(node)
    newer_client.config_set("notify-keyspace-events", "AE")
    with newer_client.pubsub(ignore_subscribe_messages=True) as pubsub:
        listen(pubsub)
        for command in commands(FIELDS, 1, 500):
            of_redis(newer_client, command)
            node.ask(*command)
            assert ear.take() == heard_of(pubsub, newer_client), command
    newer_client.config_set("notify-keyspace-events", "")


@pytest.mark.parametrize("size", [2, 600])
def test_dump_of_a_hash_with_lifetimes_is_restored(newer_client: Any, size: int) -> None:
    node, fields = upgraded(FakeNode(), newer_client), [f"f{at}" for at in range(size)]
    newer_client.hset("h", mapping=dict.fromkeys(fields, "v"))
    for at, field in enumerate(fields[1:]):
        of_redis(newer_client, ["hpexpireat", "h", str(4 * 10**12 + at), "fields", "1", field])
    assert node.run("restore", "h", "0", of_redis(newer_client, ["dump", "h"])) == "OK"
    asked = ["hpexpiretime", "h", "fields", str(size), *fields]
    assert node.run(*asked) == of_redis(newer_client, asked)
