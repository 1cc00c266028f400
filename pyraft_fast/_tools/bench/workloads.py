"""The requests that can be measured, and the shape of a load."""

import dataclasses
import hashlib
import shlex
from random import Random
from typing import Final, NamedTuple

from pyraft_fast._tools.bench.protocols import NUMBER, Commands

VALUE: Final = "__data__"
BINARY_VALUE: Final = "__binary__"
BINARY_SET: Final = f"SET binary:{NUMBER} {BINARY_VALUE}"
SET: Final = f"SET key:{NUMBER} {VALUE}"
FIVE: Final = [f"{letter}:{NUMBER}" for letter in "abcde"]
NEW_HASH: Final = f"HSET hash:{NUMBER} " + " ".join(f"{word[0]} {word}" for word in FIVE)
NEW_SET: Final = f"SADD set:{NUMBER} " + " ".join(FIVE)
NEW_ZSET: Final = f"ZADD zset:{NUMBER} " + " ".join(f"{n} {word}" for n, word in enumerate(FIVE))
QUOTA_MAX: Final = 10**9
SCRIPT: Final = (
    "local used = (redis.call('GET', KEYS[1]) or 0) + ARGV[1] "
    f"if used > {QUOTA_MAX} then return -1 end "
    "redis.call('SET', KEYS[1], used) "
    "return used"
)
SCRIPT_SHA: Final = hashlib.sha1(SCRIPT.encode(), usedforsecurity=False).hexdigest()
CHARGE: Final = f"quota:{NUMBER} 3"  # the arguments of that script
LIMITER: Final = (
    "local time = redis.call('TIME') "
    "local now = time[1] * 1000 + math.floor(time[2] / 1000) "
    "redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - ARGV[2]) "
    "local count = redis.call('ZCARD', KEYS[1]) "
    "if count >= tonumber(ARGV[1]) then return 0 end "
    "redis.call('ZADD', KEYS[1], now, now .. ':' .. count) "
    "redis.call('PEXPIRE', KEYS[1], ARGV[2]) "
    "return 1"
)
LIMITER_SHA: Final = hashlib.sha1(LIMITER.encode(), usedforsecurity=False).hexdigest()
ALLOW: Final = f"window:{NUMBER} 1000 10000"  # the arguments of that script
# The commands of `quota_node`, and the scripts that Valkey and Redis run in their place
TWINS: Final = {
    "Python handler": "Lua script",
    "typed machine": "Lua script",
    "limiter with node.call": "limiter in Lua",
}


class Request(NamedTuple):
    """Commands that count as one operation, and those that first create each key for them.

    The generator requires replies of a constant shape, so a read must always find its key. A write
    must always change something, or a node would answer it without its log.
    """

    text: str
    setup: str = ""
    is_stored: bool = True  # it changes the data


REQUESTS: Final = {
    "SET": Request(SET, SET),
    "GET": Request(f"GET key:{NUMBER}", SET, is_stored=False),
    "binary SET": Request(BINARY_SET, BINARY_SET),
    "binary GET": Request(f"GET binary:{NUMBER}", BINARY_SET, is_stored=False),
    "transaction": Request(f"MULTI; {SET}; INCR counter:{NUMBER}; EXEC", SET),
    "HSET": Request(f"HSET hash:{NUMBER} c c:{NUMBER}", NEW_HASH),
    "HGETALL": Request(f"HGETALL hash:{NUMBER}", NEW_HASH, is_stored=False),
    "INCR": Request(f"INCR counter:{NUMBER}"),
    "MSET": Request("MSET " + " ".join(f"{word} {VALUE}" for word in FIVE)),
    "RPUSH and LPOP": Request(f"RPUSH queue {VALUE}; LPOP queue"),
    "LRANGE": Request("LRANGE list 0 99", f"RPUSH list {VALUE}", is_stored=False),
    "SADD and SREM": Request(f"SADD set:{NUMBER} f; SREM set:{NUMBER} f", NEW_SET),
    "SISMEMBER": Request(f"SISMEMBER set:{NUMBER} c:{NUMBER}", NEW_SET, is_stored=False),
    "ZINCRBY": Request(f"ZINCRBY zset:{NUMBER} 1 c:{NUMBER}", NEW_ZSET),
    "XADD": Request(f"XADD stream MAXLEN ~ 10000 * field {VALUE}"),
    "PUBLISH": Request(f"PUBLISH news {VALUE}", is_stored=False),
    "Lua script": Request(f"EVALSHA {SCRIPT_SHA} 1 {CHARGE}", f'EVAL "{SCRIPT}" 1 {CHARGE}'),
    "Python handler": Request(f"CHARGE {CHARGE}", f"CHARGE {CHARGE}"),
    "limiter in Lua": Request(f"EVALSHA {LIMITER_SHA} 1 {ALLOW}", f'EVAL "{LIMITER}" 1 {ALLOW}'),
    "limiter with node.call": Request(f"ALLOW {ALLOW}", f"ALLOW {ALLOW}"),
    "typed machine": Request(f"QUOTA.CHARGE {CHARGE}", f"QUOTA.CHARGE {CHARGE}"),
    "SET and GET": Request(f"{SET}; GET key:{NUMBER}"),
}


@dataclasses.dataclass(frozen=True)
class Workload:
    """One of REQUESTS, and how it is sent."""

    name: str
    keys: int
    clients: int = 50
    depth: int = 1  # requests per round trip
    value_bytes: int = 64
    is_on_follower: bool = False

    def describe(self) -> str:
        parts = [self.name, f"{self.clients} clients" if self.clients > 1 else "one client"]
        parts += [f"pipelines of {self.depth}"] if self.depth > 1 else []
        parts += ["on a follower"] if self.is_on_follower else []
        return ", ".join(parts)


def parse(text: str, value_bytes: int) -> Commands:
    """Split a request's text into commands and words, and fill in the value."""
    values = {VALUE: "x" * value_bytes}
    if BINARY_VALUE in text:
        data = Random(0).randbytes(value_bytes).replace(b"\n", b" ")  # the generator counts lines
        values[BINARY_VALUE] = data.decode("utf-8", "surrogateescape")
    commands = map(shlex.split, text.split(";"))
    return [[values.get(word, word) for word in words] for words in commands]
