"""MEMORY: what a key or the whole node takes. Every answer is about the node that was asked."""

import sys
from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._config.settings import NO_EVICTION
from pyraft_fast._native._entry import Packed
from pyraft_fast._native._memory import release
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.footprint import POOLS_PER_SECOND, table_bytes
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import SortedSet, Stream
from pyraft_fast._store.words import (
    Words,
    integer,
    option,
    syntax_error,
)
from pyraft_fast.protocol.replies import Map, Status, Verbatim

COMMANDS: Final = Commands("server")
HELP: Final = """\
MEMORY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
DOCTOR
    Describe memory problems of this node.
MALLOC-STATS
    Accepted for compatibility; the allocator has no report.
PURGE
    Return free memory to the operating system now.
STATS
    Show how this node uses its memory.
USAGE <key> [SAMPLES <count>]
    Estimate the bytes that <key> takes, from <count> elements (default: 5, 0 for all).
HELP
    Prints this help."""

_SAMPLES: Final = 5
_NEARLY_FULL: Final = 0.9
_HIGH_RATIO: Final = 1.4
_NOTABLE_BYTES: Final = 32 * MIB
_PURGE_POOLS_MAX: Final = 4 * POOLS_PER_SECOND  # the rest follows in the background


SUBCOMMANDS: Final = (
    sub("USAGE key [SAMPLES count]", "Estimates the memory of a key."),
    sub("STATS", "Returns how this node uses its memory.", acl=""),
    sub("DOCTOR", "Describes memory problems of this node.", acl=""),
    sub("PURGE", "Returns free memory to the system.", acl=""),
    sub("MALLOC-STATS", "Returns the allocator's statistics.", acl=""),
    sub("HELP", "Lists the subcommands.", acl=""),
)  # fmt: skip


@COMMANDS.read(
    "MEMORY <USAGE|STATS|DOCTOR|PURGE|MALLOC-STATS|HELP> [argument ...]",
    "4.0.0",
    "Reports the memory of a key or of the node.",
    access="",
    acl="",
    is_use=False,
    inline=True,
    subcommands=SUBCOMMANDS,
)
def do_memory(node: AdminHost, words: Words) -> object:
    COMMANDS["memory"].subcommand_in(words)  # checks the name and the number of words
    name = option(words[1])
    return _usage(node, words) if name == "USAGE" else _WITHOUT_ARGUMENTS[name](node)


def _usage(node: AdminHost, words: Words) -> int | None:
    key, samples = words[2], _SAMPLES
    for at in range(3, len(words), 2):
        if option(words[at]) != "SAMPLES" or at + 1 == len(words):
            raise syntax_error()
        samples = integer(words[at + 1])
        if samples < 0:
            raise syntax_error()
    if not node.store.has(key):
        return None
    value = dict.get(node.store.data, key)  # a packed value is measured as it is stored
    return sys.getsizeof(key) + _bytes_of(value, samples or sys.maxsize)


def _bytes_of(value: Any, samples: int) -> int:
    """Estimate the memory of a value from its first `samples` elements."""
    own = sys.getsizeof(value)
    if isinstance(value, (str, bytes, int, float, Packed, RawText)):
        return own
    size = len(value) if hasattr(value, "__len__") else 0
    if not size:
        return own
    if isinstance(value, dict):
        parts = [sys.getsizeof(k) + _bytes_of(v, 1) for k, v in islice(value.items(), samples)]
    elif isinstance(value, SortedSet):  # whose iterator begins with a copy
        parts = [sys.getsizeof(member) for member in value.members(0, min(size, samples))]
    elif isinstance(value, Stream):
        blocks = value.entries.blocks[:samples]
        return own + size * sum(map(sys.getsizeof, blocks)) // sum(map(len, blocks))
    else:
        parts = [_bytes_of(part, 1) for part in islice(value, samples)]
    per_slot = 100 if hasattr(value, "items") else 8
    return own + size * (per_slot + sum(parts) // len(parts))


def _stats(node: AdminHost) -> Map:
    info = node.engine.status.fetch_info()
    used, peak = info["used_memory"], info["used_memory_peak"]
    dataset = info["used_memory_dataset"]
    stores = [store for store in node.store.databases.selectable() if store.data]
    keys = sum(len(store.data) for store in stores)
    return Map(
        {
            "peak.allocated": peak,
            "total.allocated": used,
            "startup.allocated": info["used_memory_startup"],
            **{f"db.{store.number}": _tables(store) for store in stores},
            "overhead.total": info["used_memory_overhead"],
            "keys.count": keys,
            "keys.bytes-per-key": used // keys if keys else 0,
            "dataset.bytes": dataset,
            "dataset.percentage": 100 * dataset / used,
            "peak.percentage": 100 * used / peak,
            "fragmentation": info["mem_fragmentation_ratio"],
            "fragmentation.bytes": info["mem_fragmentation_bytes"],
        }
    )


def _tables(store: Store) -> Map:
    keys, deadlines = table_bytes(store)
    return Map({"overhead.hashtable.main": keys, "overhead.hashtable.expires": deadlines})


def _doctor(node: AdminHost) -> Verbatim:
    info = node.engine.status.fetch_info()
    used, peak, limit = info["used_memory"], info["used_memory_peak"], info["maxmemory"]
    unused = info["mem_fragmentation_bytes"]
    problems = []
    if limit and used > _NEARLY_FULL * limit and info["maxmemory_policy"] == NO_EVICTION:
        problems.append(
            f"This node uses {used / limit:.0%} of maxmemory, and refuses writes above 100%. "
            "Delete keys, raise maxmemory or choose a maxmemory-policy that evicts."
        )
    if peak > max(_HIGH_RATIO * used, used + _NOTABLE_BYTES):
        problems.append(
            f"Memory use peaked at {peak // MIB:,} MB and is {used // MIB:,} MB now. "
            "Size the host for the peak."
        )
    if info["mem_fragmentation_ratio"] > _HIGH_RATIO and unused > _NOTABLE_BYTES:
        problems.append(
            f"The process holds {unused // MIB:,} MB that it is not using. New data will reuse "
            "it. MEMORY PURGE returns what it can, and restarting the node returns the rest."
        )
    return Verbatim("\n\n".join(problems or ["No memory problems found on this node."]) + "\n")


def _purge(node: AdminHost) -> bool:
    release(_PURGE_POOLS_MAX)
    return True


_WITHOUT_ARGUMENTS: Final[dict[str, Callable[[Any], Any]]] = {
    "STATS": _stats,
    "DOCTOR": _doctor,
    "PURGE": _purge,
    "MALLOC-STATS": lambda node: Verbatim("Stats not supported for the current allocator"),
    "HELP": lambda node: [Status(line) for line in HELP.splitlines()],
}
