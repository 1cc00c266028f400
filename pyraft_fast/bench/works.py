"""The commands that can be measured, as redis-benchmark sends them and as our generator does.

In a template `__rand_int__` stands for twelve digits below the number of keys (redis-benchmark's
own convention) and `__data__` for a value of the point's size.
"""

from __future__ import annotations

import dataclasses

RANDOM = "__rand_int__"
DATA = "__data__"
KEY = f"key:{RANDOM}"
CHANNEL = "news"
SCRIPT = "redis.call('INCR', KEYS[1]) return redis.call('PEXPIRE', KEYS[1], ARGV[1])"


@dataclasses.dataclass(frozen=True)
class Work:
    """One command. `test` is the name of the same test in redis-benchmark, if it has one."""

    name: str
    words: tuple[str, ...]
    test: str = ""
    writes: bool = True
    fresh: str = ""  # a key to delete before each run
    after: str = ""  # the work that creates this one's data
    filled: bool = False  # whether every key has to exist
    numbers: int = 0  # overrides the size of the key space
    subscribers: int = 0  # subscribers per node during the run


_ALL = (
    Work("SET", ("SET", KEY, DATA), "set"),
    Work("GET", ("GET", KEY), "get", writes=False, filled=True),
    Work("INCR", ("INCR", f"counter:{RANDOM}"), "incr"),
    Work("LPUSH", ("LPUSH", "mylist", DATA), "lpush", fresh="mylist"),
    Work("RPUSH", ("RPUSH", "mylist", DATA), "rpush", fresh="mylist"),
    Work("LRANGE_100", ("LRANGE", "mylist", "0", "99"), writes=False, after="RPUSH"),
    Work("LPOP", ("LPOP", "mylist"), "lpop", after="RPUSH"),
    # Always new or always the same: otherwise a faster server would hit more existing members.
    Work("SADD", ("SADD", "myset", f"element:{RANDOM}"), "sadd", fresh="myset", numbers=10**9),
    Work("SADD_AGAIN", ("SADD", "myset", f"element:{RANDOM}"), "sadd", numbers=1),
    Work("SPOP", ("SPOP", "myset"), "spop", after="SADD"),
    Work("HSET", ("HSET", "myhash", f"element:{RANDOM}", DATA), "hset"),
    Work("ZADD", ("ZADD", "myzset", RANDOM, f"element:{RANDOM}"), "zadd"),
    Work("ZPOPMIN", ("ZPOPMIN", "myzset"), "zpopmin", after="ZADD"),
    Work("XADD", ("XADD", "mystream", "*", "field", DATA), fresh="mystream"),
    Work("MSET", ("MSET", *((KEY, DATA) * 10)), "mset"),
    Work("EVAL", ("EVAL", SCRIPT, "1", f"counter:{RANDOM}", "60000")),
    Work("PUBLISH", ("PUBLISH", CHANNEL, DATA), subscribers=10),
    Work("CAS", ("CAS", f"cas:{RANDOM}", DATA, DATA), filled=True),
)
WORKS = {work.name: work for work in _ALL}
COMMANDS = tuple(w.name for w in _ALL if w.name not in {"SET", "GET", "CAS"})


def value(size: int) -> str:
    """A value of `size` bytes, as redis-benchmark's: the same in every request."""
    return "x" * size
