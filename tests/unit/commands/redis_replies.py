"""Our replies and those of redis-server, in a form in which they can be compared."""

import re
from typing import Any

import pytest
import redis

from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import RaftException
from tests.unit.commands.fake_node import FakeNode, shown
from tests.unit.commands.random_commands import Command

UNORDERED = ("spop", "keys", "hkeys", "hvals", "hgetall", "smembers", "sinter", "sunion", "sdiff")
LIVES = {"ttl": 60, "pttl": 60_000, "expiretime": 60}
FLOATS = re.compile("z(score|incrby|mscore|add|pop|range|revrange|rand|union|inter|diff)")


def of_redis(client: Any, command: Command) -> Any:
    """redis-server's reply in the same plain values as ours."""
    connection = client.connection_pool.get_connection()
    try:
        connection.send_packed_command(connection.pack_command(*[raw(word) for word in command]))
        return plain(connection.read_response(disable_decoding=True))
    except redis.ResponseError as error:
        return "error", str(error)
    finally:
        client.connection_pool.release(connection)


def plain(reply: Any) -> Any:
    if isinstance(reply, list):
        return [plain(part) for part in reply]
    return text(reply) if isinstance(reply, bytes) else reply


def ours(node: FakeNode, command: Command) -> Any:
    reply = node.ask(*command)
    if isinstance(reply, RaftException):
        return "error", reply.wire().removeprefix("ERR ")  # redis-py strips it too
    if isinstance(reply, dict):
        reply = [part for pair in reply.items() for part in pair]
    reply = shown(reply)
    return "OK" if reply is True else reply


def compared(command: Command, reply: Any) -> Any:
    """A reply in the form in which the two sides must agree."""
    name = command[0]
    if isinstance(reply, tuple):
        return reply
    if name in ("hscan", "sscan", "zscan", "scan") and isinstance(reply, list):
        items = [numeric(part) for part in reply[1]]
        return [reply[0], sorted(items, key=repr)]
    if name in UNORDERED and isinstance(reply, list):
        return sorted(reply, key=repr)
    if name in LIVES and isinstance(reply, int) and reply > 0:
        return pytest.approx(reply, abs=LIVES[name])  # the two clocks differ
    if FLOATS.match(name):
        if isinstance(reply, list):
            return [numeric(part) for part in reply]
        return numeric(reply)
    return reply


def numeric(part: Any) -> Any:
    """Convert to a number if possible. -0 becomes 0, as in Redis' small sorted sets."""
    if isinstance(part, (int, float)) and not isinstance(part, bool):
        return part + 0.0
    try:
        return float(part) + 0.0
    except TypeError, ValueError:
        return part
