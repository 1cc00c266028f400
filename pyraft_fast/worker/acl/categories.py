"""The Redis 7 ACL categories of each command, and how it uses its keys.

Most of this follows from the group and kind in a command's record. The exceptions are listed here.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple, TypeVar

from pyraft_fast.errors import CommandError
from pyraft_fast.worker.marks import marks_of
from pyraft_fast.worker.records import (
    ANY,
    CONNECTION,
    NO_KEYS,
    OURS,
    READ,
    WRITE,
    Command,
    Keys,
    record_of,
)
from pyraft_fast.worker.table import Row, Table
from pyraft_fast.worker.waiting import waits
from pyraft_fast.worker.words import Words, option

T = TypeVar("T")
CATEGORIES: Final = (
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
    "connection", "transaction", "scripting",
)  # fmt: skip
CUSTOM_MAX: Final = 8192  # a program's commands whose facts are cached
CUSTOM: Final = "custom"  # the category of a program's handlers; a machine's is its name


def each(names: str, value: T) -> dict[str, T]:
    """Map each of the space-separated names to `value`."""
    return dict.fromkeys(names.split(), value)


_GROUPS: Final = {
    "generic": "keyspace", "sorted-set": "sortedset", "transactions": "transaction",
    "tree": "keyspace",
}  # fmt: skip
_FAST: Final = frozenset(
    each(
        "asking "
        "append auth bitfield_ro bzpopmax bzpopmin dbsize decr decrby discard echo exists expire "
        "expireat expiretime get getbit getdel getex getset hdel hello hexists hget hincrby "
        "hincrbyfloat hlen hmget hmset hset hsetnx hstrlen incr incrby incrbyfloat lastsave llen "
        "lolwut lpop lpush lpushx mget move multi persist pexpire pexpireat pexpiretime pfadd ping "
        "pttl publish quit raft.clock raft.end raft.once readonly readwrite renamenx reset role "
        "rpop rpush rpushx sadd scard select setnx sismember smismember smove spop spublish srem "
        "strlen swapdb time touch ttl type unlink unwatch watch xack xadd xautoclaim xclaim xdel "
        "xlen xsetid zadd zcard zcount zincrby zlexcount zmscore zpopmax zpopmin zrank zrem "
        "zrevrank zscore",
        "fast",
    )
)
_ADMIN: Final = "admin dangerous"
# Categories that group and kind do not imply. `fast`, `slow` and `blocking` are added separately.
_OTHERS: Final = {
    **each("add_node bgsave checkpoint debug del_node getlog lastsave monitor", _ADMIN),
    **each("raft raft.as raft.as_ro raft.backup raft.shutdown role save sentinel", _ADMIN),
    **each("bgrewriteaof raft.state raft.upgrade raft.versions replconf shutdown sync", _ADMIN),
    **each("command raft.clock raft.end raft.once readonly readwrite wait", "connection"),
    **each("asking raft.groups raft.link", "connection"),
    **each("acl client cluster config function memory object pubsub script time", ""),
    **each("module xgroup xinfo", ""),
    **each("flushall flushdb restore restore-asking swapdb", "keyspace write dangerous"),
    "dbsize": "keyspace read",
    "getdump": "read admin dangerous",
    "info": "dangerous",
    "keys": "keyspace read dangerous",
    "lolwut": "read",
    "sort": "write set sortedset list dangerous",
    "sort_ro": "read set sortedset list dangerous",
}
# Commands with subcommands, each of which has categories of its own.
_SUBCOMMANDS: Final = {
    "acl": {
        **each("cat genpass help whoami", ""),
        **each("deluser dryrun getuser list load log save setuser users", _ADMIN),
    },
    "client": {
        **each("caching consistency getname getredir help id info reply", "connection"),
        **each("setinfo setname tracking trackinginfo", "connection"),
        **each("kill list no-evict no-touch pause unblock unpause", f"connection {_ADMIN}"),
    },
    "cluster": {
        **each("countkeysinslot getkeysinslot help info keyslot links myid nodes shards slots", ""),
        **each(
            "cancelslotmigrations forget getslotmigrations migrateslots replicas slaves ungroup",
            _ADMIN,
        ),
    },
    "command": each("count docs getkeys getkeysandflags help info list", "connection"),
    "config": {"help": "", **each("get resetstat rewrite set", _ADMIN)},
    "function": {
        **each("dump help kill list stats", "scripting"),
        **each("delete flush load restore", "scripting write"),
    },
    "latency": {"help": "", **each("doctor histogram history latest reset", _ADMIN)},
    "memory": {"usage": "read", **each("doctor help malloc-stats purge stats", "")},
    "module": {"help": "", **each("list load loadex unload", _ADMIN)},
    "object": {"help": "keyspace", **each("encoding freq idletime refcount", "keyspace read")},
    "pubsub": {"help": "", **each("channels numpat numsub shardchannels shardnumsub", "pubsub")},
    "script": each("exists flush help kill load", "scripting"),
    "slowlog": {"help": "", **each("get len reset", _ADMIN)},
    "xgroup": {
        "help": "stream",
        **each("create createconsumer delconsumer destroy setid", "stream write"),
    },
    "xinfo": {"help": "stream", **each("consumers groups stream", "stream read")},
}
_WITH_KEYS: Final = frozenset({"memory", "object", "xgroup", "xinfo"})  # key after the subcommand
_SUBKEY: Final = Keys(2, 2, 1)

READS, CHANGES, BOTH = "R", "W", "RW"  # what commands do to their keys; see `records.Commands`
_SORT_SKIPS: Final = {"BY": 1, "GET": 1, "LIMIT": 2, "STORE": 1}  # arguments of each option
GEO_OPTIONS: Final = {"georadius": 6, "georadiusbymember": 5}  # where options begin
CHANNELS: Final = {  # how many leading arguments are channels; None: all
    "publish": 1, "spublish": 1, "subscribe": None, "ssubscribe": None, "psubscribe": None,
}  # fmt: skip
# These commands use keys that their arguments do not name.
_ANY_KEY: Final = frozenset({"getdump", "raft.backup", "sync", "tget", "tls", "tmk", "trm", "tset"})


class Facts(NamedTuple):
    """The properties of a command or subcommand that ACL rules test."""

    name: str  # "get", or "config|get"
    parent: str  # "config", or nothing
    categories: frozenset[str]
    keys: Keys
    access: tuple[str, ...]  # for each key in turn; the last item covers all remaining keys
    machine: str = ""  # its typed machine, whose name counts as its key
    has_any_key: bool = False  # its arguments do not show which keys it uses

    def keys_in(self, words: Words) -> list[tuple[str, str]]:
        """Return a command's keys, each with the access that it needs."""
        if self.machine:
            return [(self.machine, self.access[0])]
        if self.name == "sort":
            return [(str(words[1]), READS), *_sorted_into(words)]
        if self.name in GEO_OPTIONS:
            stored = _behind(words, GEO_OPTIONS[self.name], ("STORE", "STOREDIST"))
            return [(str(words[1]), READS), *((key, CHANGES) for key in stored)]
        try:
            keys = self.keys.of(words)
        except CommandError:  # the handler will report it
            return []
        access, last = self._access_in(words), len(self.access) - 1
        return [(str(key), access[min(at, last)]) for at, key in enumerate(keys)]

    def _access_in(self, words: Words) -> tuple[str, ...]:
        """For SET and BITFIELD, access depends on the options."""
        if self.name == "set":
            return (BOTH,) if "GET" in map(option, words[3:]) else (CHANGES,)
        if self.name == "bitfield" and not {"SET", "INCRBY"} & set(map(option, words[2:])):
            return (READS,)
        return self.access

    def channels_in(self, words: Words) -> list[str]:
        """The channels that a command sends to or listens to."""
        if self.name not in CHANNELS:
            return []
        count = CHANNELS[self.name]
        return [str(word) for word in (words[1:] if count is None else words[1 : 1 + count])]

    def option_for_all(self, words: Words) -> str:
        """Return the SORT option that reads keys by pattern, or an empty string."""
        if self.name not in ("sort", "sort_ro"):
            return ""
        found = _sort_options(words)
        if any("*" in str(words[at + 1]) for at in found["BY"]):
            return "BY"
        return "GET" if found["GET"] else ""


def _sort_options(words: Words) -> dict[str, list[int]]:
    """Find the positions of SORT's BY, GET and STORE options that have an argument."""
    found: dict[str, list[int]] = {"BY": [], "GET": [], "STORE": []}
    at = 2
    while at < len(words):
        name = option(words[at])
        if name in found and at + 1 < len(words):
            found[name].append(at)
        at += 1 + _SORT_SKIPS.get(name, 0)
    return found


def _sorted_into(words: Words) -> list[tuple[str, str]]:
    return [(str(words[at + 1]), CHANGES) for at in _sort_options(words)["STORE"]]


def _behind(words: Words, first: int, names: tuple[str, ...]) -> list[str]:
    """Return the argument of each of these options."""
    places = range(first, len(words) - 1)
    return [str(words[at + 1]) for at in places if option(words[at]) in names]


def _categories_of(command: Command) -> set[str]:
    said = _OTHERS.get(command.name)
    if said is not None:
        return set(said.split())
    group = _GROUPS.get(command.group, command.group)
    found = {group} if group in CATEGORIES else set()
    if command.kind in (READ, WRITE) and group not in ("pubsub", "scripting"):
        found.add(command.kind)
    return found


def facts_of(name: str, command: Command, custom: str = "", machine: str = "") -> dict[str, Facts]:
    """Return the facts of a command (under "") and of its subcommands (under their names).

    `custom` is the extra category of a program's own command.
    """
    ours = OURS.get(command.name)
    said = {custom} if custom else set()
    if ours is None:  # a program's command that replaces no built-in one
        said |= {command.kind} & {READ, WRITE}
    else:
        said |= _categories_of(ours)
    said.add("fast" if command.name in _FAST else "slow")
    if waits(command.function):
        said.add("blocking")
    default = READS if command.kind == READ else CHANGES
    access = tuple((default if command.access is None else command.access).split(" "))
    has_any_key = command.name in _ANY_KEY or (
        ours is None and not machine and command.keys == NO_KEYS
    )
    keys = NO_KEYS if command.group == "pubsub" else command.keys  # channels are not keys
    whole = Facts(name, "", frozenset(said), keys, access, machine, has_any_key)
    found = {"": whole}
    for sub, categories in _SUBCOMMANDS.get(name, {}).items():
        uses_data = READ in categories or WRITE in categories
        keys = _SUBKEY if name in _WITH_KEYS and uses_data else NO_KEYS
        found[sub] = Facts(
            f"{name}|{sub}", name, frozenset([*categories.split(), "slow"]), keys,
            (CHANGES,) if name == "xgroup" else access,
        )  # fmt: skip
    return found


@cache
def _facts_of_ours(name: str) -> dict[str, Facts]:
    return facts_of(name, OURS[name])


def _choose(facts: dict[str, Facts], words: Words) -> Facts:
    """Pick the subcommand's facts. A missing or unknown subcommand counts as its parent."""
    if len(facts) == 1 or len(words) < 2:
        return facts[""]
    return facts.get(str(words[1]).lower(), facts[""])


def ours(words: Words) -> Facts:
    """Return the facts of a built-in command, which are the same on every node."""
    return _choose(_facts_of_ours(str(words[0]).lower()), words)


class Catalogue:
    """All commands of one node, including its program's."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._known: dict[str, tuple[Row, dict[str, Facts]]] = {}

    def look_up(self, name: str) -> dict[str, Facts] | None:
        """A command and its subcommands; None for an unknown one."""
        ours = OURS.get(name)
        if ours is not None and ours.kind == CONNECTION:
            return _facts_of_ours(name)
        row = self._table.resolve(name)
        if row is None:
            return None
        if ours is not None and ours.function is row.function:
            return _facts_of_ours(name)
        known = self._known.get(name)
        if known is None or known[0] is not row:
            if len(self._known) >= CUSTOM_MAX:
                self._known.clear()
            known = self._known[name] = row, _facts_of_row(row)
        return known[1]

    def find(self, words: Words) -> Facts | None:
        """Return the facts of a command, or None if it is unknown."""
        facts = self.look_up(str(words[0]).lower())
        return None if facts is None else _choose(facts, words)

    def fits(self, words: Words) -> bool:
        """Whether a known command has a valid number of arguments."""
        name, count = str(words[0]).lower(), len(words) - 1
        ours = OURS.get(name)
        if ours is not None and ours.kind == CONNECTION:
            return ours.least <= count and (ours.most == ANY or count <= ours.most)
        row = self._table.resolve(name)
        return row is not None and row.fits(count)

    def all(self) -> Iterator[Facts]:
        """Every command and subcommand."""
        names = {name for name, one in OURS.items() if one.kind == CONNECTION}
        names.update(row.name for row in self._table.all_rows())
        for name in sorted(names):
            yield from (self.look_up(name) or {}).values()

    def categories(self) -> list[str]:
        """List Redis' categories, then the program's."""
        own = {category for facts in self.all() for category in facts.categories}
        return [*CATEGORIES, *sorted(own.difference(CATEGORIES))]


def _facts_of_row(row: Row) -> dict[str, Facts]:
    """Return the facts of a program's command, or of its alias for a built-in one."""
    record = record_of(row)
    if record.name in OURS and OURS[record.name].function is row.function:
        return facts_of(row.name, record)
    machine = marks_of(row.function).machine
    return facts_of(row.name, record, machine or CUSTOM, machine)
