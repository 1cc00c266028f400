"""Where a command has its keys and how it uses them, in the terms of Redis' key specifications."""

from pyraft_fast._commands.acl.permissions import CHANGES, READS
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._store.types.sets import SetReply
from pyraft_fast._store.words import Words
from pyraft_fast.protocol.replies import Map, Status


def _flags(spec: CommandSpec, place: int, access: str) -> SetReply:
    """The flags of a command's key number `place`, counted from 0."""
    shows = ["access"] if READS in access else []
    if CHANGES not in access:
        return SetReply(map(Status, ["RO", *shows]))
    changes = spec.permissions.key_flags.split(", ")
    mode, change = changes[min(place, len(changes) - 1)].split()
    return SetReply(map(Status, ["RW" if shows else mode, *shows, change]))


def keys_and_flags(spec: CommandSpec, words: Words) -> list[list[object]]:
    """The reply to COMMAND GETKEYSANDFLAGS."""
    keys = enumerate(spec.named_keys_in(words))
    return [[key, _flags(spec, place, access)] for place, (key, access) in keys]


def _search(kind: str, **fields: object) -> Map:
    return Map(type=kind, spec=Map(fields))


def _range(first: int, last: int, step: int) -> tuple[Map, Map]:
    last = last if last < 0 else last - first
    return _search("index", index=first), _search("range", lastkey=last, keystep=step, limit=0)


def key_specs(spec: CommandSpec) -> list[Map]:
    """The key specifications in COMMAND INFO."""
    keys, access = spec.data_keys, spec.accesses
    searches = []
    if keys.first and keys.first != keys.last and len(access) > 1:
        searches += [_range(keys.first, keys.first, 1), _range(keys.first + 1, keys.last, 1)]
    elif keys.first:
        searches.append(_range(keys.first, keys.last, keys.step))
    if keys.count_at:
        counted = _search("keynum", keynumidx=0, firstkey=1, keystep=keys.count_step)
        searches.append((_search("index", index=keys.count_at), counted))
    if keys.behind is not None:
        start = 4 if spec.name == "xreadgroup" else 1
        half = _search("range", lastkey=-1, keystep=1, limit=2)
        searches.append((_search("keyword", keyword="STREAMS", startfrom=start), half))
    if spec.permissions.find_keys is not None:
        access = (READS, CHANGES if "write" in spec.categories else READS)
        searches.append((_search("unknown"), _search("unknown")))
    return [
        Map(
            flags=_flags(spec, place, access[min(place, len(access) - 1)]),
            begin_search=begin,
            find_keys=find,
        )
        for place, (begin, find) in enumerate(searches)
    ]
