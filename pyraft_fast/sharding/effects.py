"""What a write did to each of its keys, as a command that another group can repeat on that key."""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.sharding.keys import keys_of
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Words, option

# These use one key, and depend only on its value and on the clocks.
REPEATABLE: Final = frozenset({
    "append", "bitfield", "setbit", "setrange", "pfadd",
    "hdel", "hincrby", "hincrbyfloat", "hmset", "hset", "hsetnx",
    "linsert", "lpop", "lpush", "lpushx", "lrem", "lset", "ltrim", "rpop", "rpush", "rpushx",
    "sadd", "srem",
    "geoadd", "zadd", "zincrby", "zpopmax", "zpopmin", "zrem",
    "zremrangebylex", "zremrangebyrank", "zremrangebyscore",
    "xack", "xadd", "xautoclaim", "xclaim", "xdel", "xgroup", "xsetid", "xtrim",
})  # fmt: skip
_DEADLINES: Final = frozenset({"expire", "expireat", "persist", "pexpire", "pexpireat"})
# The place of the destination among the words. The other keys are only read.
_DESTINATIONS: Final = {"bitop": 2, "copy": 2} | dict.fromkeys(
    ("geosearchstore", "sdiffstore", "sinterstore", "sunionstore", "zdiffstore", "zinterstore",
     "zrangestore", "zunionstore"), 1,
)  # fmt: skip
_FIRST_FOUND: Final = {
    "blpop": "lpop", "brpop": "rpop", "bzpopmax": "zpopmax", "bzpopmin": "zpopmin",
}  # fmt: skip

Effects = list[tuple[Any, Words | None]]


def effects_of(name: str, words: Words, result: Any) -> Effects:
    """Return pairs of a key and the command that repeats the write on it, in order.

    None stands for a change that needs a new copy of the key. Deadlines are left out. `result` is
    what the handler has returned or raised.
    """
    keys = keys_of(name, words)
    if name in REPEATABLE:
        return [(key, [name, *words[1:]]) for key in keys]
    if name in _DEADLINES:
        return []
    if name in _DESTINATIONS:
        return [(words[_DESTINATIONS[name]], None)] if keys else []
    if name in ("georadius", "georadiusbymember", "sort"):
        return [(key, None) for key in keys[1:]]
    if name == "xreadgroup" and keys and not isinstance(result, Exception):
        options, ids = words[1 : -2 * len(keys)], words[-len(keys) :]
        return [(key, [name, *options, key, at]) for key, at in zip(keys, ids, strict=True)]
    if name not in _BY_RESULT or isinstance(result, Exception):
        return [(key, None) for key in keys]
    if result is None or result is NIL_ARRAY or isinstance(result, Wait):
        return []
    return _BY_RESULT[name](words, result)


def _popped_members(words: Words, result: Any) -> Effects:
    members = list(result) if len(words) > 2 else [result]
    return [(words[1], ["srem", words[1], *members])] if members else []


def _moved_member(words: Words, result: Any) -> Effects:
    _, source, target, member = words
    if not result or source == target:
        return []
    return [(source, ["srem", source, member]), (target, ["sadd", target, member])]


def _moved_element(words: Words, element: Any) -> Effects:
    _, source, target, *rest = words
    ends = [option(word) for word in rest[:2]] if len(rest) > 1 else ["RIGHT", "LEFT"]
    pop, push = (end[0].lower() for end in ends)
    return [(source, [f"{pop}pop", source]), (target, [f"{push}push", target, element])]


def _popped_first(words: Words, result: Any) -> Effects:
    return [(result[0], [_FIRST_FOUND[words[0].lower()], result[0]])]


def _popped_several(words: Words, result: Any) -> Effects:
    at = 2 if option(words[0]).startswith("B") else 1
    pops = {"LEFT": "lpop", "RIGHT": "rpop", "MIN": "zpopmin", "MAX": "zpopmax"}
    key, found = result
    return [(key, [pops[option(words[at + 1 + int(words[at])])], key, str(len(found))])]


_BY_RESULT: Final = {
    "spop": _popped_members,
    "smove": _moved_member,
    **dict.fromkeys(("blmove", "brpoplpush", "lmove", "rpoplpush"), _moved_element),
    **dict.fromkeys(_FIRST_FOUND, _popped_first),
    **dict.fromkeys(("blmpop", "bzmpop", "lmpop", "zmpop"), _popped_several),
}
