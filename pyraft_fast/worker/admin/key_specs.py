"""Where a command has its keys and how it uses them, in the terms of Redis' key specifications."""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast.protocol.replies import Map, Status
from pyraft_fast.worker.acl.categories import CHANGES, GEO_OPTIONS, READS, Facts, each
from pyraft_fast.worker.types.sets import Members
from pyraft_fast.worker.words import Words

BY_OPTION: Final = frozenset({"sort", "sort_ro", *GEO_OPTIONS})  # options may name more keys
# How a write changes its first key and then the others, unless it is "RW update".
_CHANGES: Final = {
    **each("append hsetnx linsert lpush lpushx pfadd pfmerge rpush rpushx sadd", "RW insert"),
    **each("xgroup|create xgroup|createconsumer", "RW insert"),
    **each("blmpop blpop brpop bzmpop bzpopmax bzpopmin getdel hdel lmpop lpop lrem", "RW delete"),
    **each("ltrim rpop spop srem xautoclaim xdel xgroup|delconsumer xgroup|destroy", "RW delete"),
    **each("xtrim zmpop zpopmax zpopmin zrem zremrangebylex zremrangebyrank", "RW delete"),
    **each("bitop copy georadius georadiusbymember geosearchstore mset psetex", "OW update"),
    **each("restore restore-asking sdiffstore set setex sort sunionstore", "OW update"),
    **each("zdiffstore zinterstore zrangestore zunionstore", "OW update"),
    **each("blmove brpoplpush lmove rpoplpush smove", "RW delete, RW insert"),
    **each("msetnx setnx", "OW insert"),
    **each("del unlink", "RM delete"),
    "rename": "RW delete, OW update",
    "renamenx": "RW delete, OW insert",
    "zremrangebyscore": "RW delete",
}


def _flags(name: str, place: int, access: str) -> Members:
    """The flags of a command's key number `place`, counted from 0."""
    shows = ["access"] if READS in access else []
    if CHANGES not in access:
        return Members(map(Status, ["RO", *shows]))
    changes = _CHANGES.get(name, "RW update").split(", ")
    mode, change = changes[min(place, len(changes) - 1)].split()
    return Members(map(Status, ["RW" if shows else mode, *shows, change]))


def keys_and_flags(facts: Facts, words: Words) -> list[list[Any]]:
    """The reply to COMMAND GETKEYSANDFLAGS."""
    keys = enumerate(facts.keys_in(words))
    return [[key, _flags(facts.name, place, access)] for place, (key, access) in keys]


def _search(kind: str, **spec: Any) -> Map:
    return Map(type=kind, spec=Map(spec))


def _range(first: int, last: int, step: int) -> tuple[Map, Map]:
    last = last if last < 0 else last - first
    return _search("index", index=first), _search("range", lastkey=last, keystep=step, limit=0)


def key_specs(facts: Facts) -> list[Map]:
    """The key specifications in COMMAND INFO."""
    keys, access = facts.keys, facts.access
    searches = []
    if keys.first and keys.first != keys.last and len(access) > 1:
        searches += [_range(keys.first, keys.first, 1), _range(keys.first + 1, keys.last, 1)]
    elif keys.first:
        searches.append(_range(keys.first, keys.last, keys.step))
    if keys.count_at:
        counted = _search("keynum", keynumidx=0, firstkey=1, keystep=1)
        searches.append((_search("index", index=keys.count_at), counted))
    if keys.behind is not None:
        start = 4 if facts.name == "xreadgroup" else 1
        half = _search("range", lastkey=-1, keystep=1, limit=2)
        searches.append((_search("keyword", keyword="STREAMS", startfrom=start), half))
    if facts.name in BY_OPTION:
        access = (READS, CHANGES if "write" in facts.categories else READS)
        searches.append((_search("unknown"), _search("unknown")))
    return [
        Map(
            flags=_flags(facts.name, place, access[min(place, len(access) - 1)]),
            begin_search=begin,
            find_keys=find,
        )
        for place, (begin, find) in enumerate(searches)
    ]
