"""Which words of a command decide its slot, and which commands do not fit into one slot."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from pyraft_fast._routing import Route
from pyraft_fast.errors import CommandError
from pyraft_fast.limits import RELAY_BYTES_MAX
from pyraft_fast.worker.acl.categories import GEO_OPTIONS, ours
from pyraft_fast.worker.commands.once import CARRIED
from pyraft_fast.worker.commands.once import NAME as ONCE
from pyraft_fast.worker.records import NO_KEYS, OURS
from pyraft_fast.worker.words import Words

EVICT: Final = "raft.evict"
SORTS: Final = frozenset({"sort", "sort_ro"})
FLUSHES: Final = frozenset({"flushall", "flushdb"})
LISTINGS: Final = frozenset({"dbsize", "keys", "randomkey", "scan"})
UNSUPPORTED: Final = frozenset(
    {"getdump", "psync", "swapdb", "sync", "tget", "tls", "tmk", "trm", "tset"}
)
REFUSABLE: Final = UNSUPPORTED | SORTS | {"publish"}  # `unsupported` refuses no other command
_BY_OPTION: Final = frozenset({"memory", "sort", *GEO_OPTIONS})
_UNROUTED: Final = frozenset({EVICT, "raft.state", "sunsubscribe"})


def has_keys(name: str) -> bool:
    """Whether calls of a command may have a slot."""
    if name == ONCE or name in _BY_OPTION:
        return True
    return name in OURS and name not in _UNROUTED and OURS[name].keys != NO_KEYS


def make_route(name: str, table: bytearray) -> Route:
    """Make the route of a command that has keys."""
    keys = OURS[name].keys
    if name in _BY_OPTION or keys.count_at or not keys.step:
        return Route(table, partial(keys_of, name), 0 if keys.first else keys.count_at)
    return Route(table, (keys.first, keys.last, keys.step))


def keys_of(name: str, words: Words) -> list[Any]:
    """The keys of a call. A malformed call has none, and its handler will refuse it."""
    try:
        if name == ONCE:
            inner = str(words[CARRIED]).lower()
            return keys_of(inner, words[CARRIED:]) if inner != ONCE and has_keys(inner) else []
        if name in _BY_OPTION:
            return [key for key, _ in ours(words).keys_in(words)]
        return OURS[name].keys.of(words)
    except (CommandError, IndexError):
        return []


def unsupported(name: str, words: Words) -> CommandError | None:
    """The error for a call that cannot work with several groups."""
    if name in UNSUPPORTED:
        return CommandError(f"{name.upper()} is not allowed in cluster mode")
    if name == "publish" and len(str(words[1])) + len(str(words[2])) > RELAY_BYTES_MAX // 2:
        return CommandError(f"a message to all groups has at most {RELAY_BYTES_MAX // 2:,} bytes")
    if name in SORTS and (option := ours(words).option_for_all(words)):
        return CommandError(f"{option} option of SORT denied in Cluster mode.")
    return None
