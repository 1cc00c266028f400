"""What a command costs a script, in steps, beyond its arguments and its reply.

The interpreter charges for every value that it passes (`ext/_lua_meter.pxi`). That covers LRANGE,
but not SINTERCARD, which may read a million members and return one number. Such commands are
priced here, after they have run. A step stands for 10 to 20 ns.

Prices depend on replicated data only, so every node stops a script at the same command. Changing
a price needs a new agreement level.
"""

from __future__ import annotations

from collections.abc import Callable, Sized
from contextlib import suppress
from typing import Any, Final

from pyraft_fast.errors import CommandError
from pyraft_fast.limits import SCRIPT_STEPS_MAX
from pyraft_fast.worker.acl.categories import each
from pyraft_fast.worker.commands.strings import find_string
from pyraft_fast.worker.data.scans import SMALL
from pyraft_fast.worker.records import OURS
from pyraft_fast.worker.types import Stream
from pyraft_fast.worker.words import Words, integer, option, read_scan

Price = Callable[[Any, Words, Any], int]  # of the node, the command, and its reply or None

COMMAND_STEPS_MAX: Final = SCRIPT_STEPS_MAX // 3  # one estimate alone never ends a script
BYTES_PER_UNIT: Final = 64  # a string counts as one element for every 64 bytes
STREAM_ENTRY_UNITS: Final = 8  # an entry counts as this many elements
# These pad a string up to any offset, and cost a step for each unit by which it grows.
PADDING: Final = frozenset({"bitfield", "setbit", "setrange"})
# The fixed part, for groups whose commands take much longer than a GET.
GROUP_STEPS: Final = {"sorted-set": 30, "stream": 50, "bitmap": 80, "tree": 100, "geo": 500}


def _sizes(node: Any, words: Words) -> list[int]:
    """The number of elements in each of a command's keys."""
    try:
        keys = OURS[words[0].lower()].keys.of(words)
    except CommandError:
        return [0]
    return [size_of(node, key) for key in keys] or [0]


def string_bytes(node: Any, key: str) -> int | None:
    """The length of the string at a key, without decoding it. None if it holds no string."""
    kind = node.store.kind(key)
    if kind is None or not issubclass(kind, (str, bytes, int, float)):
        return None
    return find_string(node.store, key).size


def size_of(node: Any, key: str) -> int:
    """The number of elements at a key."""
    length = string_bytes(node, key)
    if length is not None:
        return length // BYTES_PER_UNIT
    value = node.store.find(key)
    if isinstance(value, Stream):
        return STREAM_ENTRY_UNITS * len(value)
    return len(value) if isinstance(value, Sized) else 0


def _all_elements(steps: int) -> Price:
    return lambda node, words, reply: 100 + steps * sum(_sizes(node, words))


def _each_argument(steps: int) -> Price:
    return lambda node, words, reply: steps * (len(words) - 1)


def _intersection(node: Any, words: Words, reply: Any) -> int:
    sources = _sizes(node, words)[words[0].lower().endswith("store") :]
    return 200 + 16 * len(sources) * min(sources, default=0)


def _difference(node: Any, words: Words, reply: Any) -> int:
    sources = _sizes(node, words)[words[0].lower().endswith("store") :]
    return 200 + 16 * len(sources) * sum(sources[:1])


def _search(node: Any, words: Words, reply: Any) -> int:
    """A miss reads the whole list. A hit is cheaper, since queues find their jobs near an end."""
    is_miss = reply in (None, -1, []) or (reply == 0 and words[0].lower() == "lrem")
    return size_of(node, words[1]) // (1 if is_miss else 4)


def _pending(node: Any, words: Words, reply: Any) -> int:
    """With IDLE, a reply shorter than asked for means that all pending entries were read."""
    if reply is None or len(words) < 8 or option(words[3]) != "IDLE" or len(reply) >= int(words[7]):
        return 0
    stream: Stream = node.store.find(words[1])
    return 4 * len(stream.groups[words[2]].deliveries)


def _stored(node: Any, words: Words, reply: Any) -> int:
    return 32 * size_of(node, words[1])


def _bit_range(node: Any, words: Words, reply: Any) -> int:
    size = size_of(node, words[1])
    bounds = words[2:4] if words[0].lower() == "bitcount" else words[3:5]
    with suppress(CommandError):
        if len(bounds) == 2 and (integer(bounds[0]) < 0) == (integer(bounds[1]) < 0):
            size = min(size, abs(integer(bounds[1]) - integer(bounds[0])) // BYTES_PER_UNIT)
    return 12 * size


def _random_pick(node: Any, words: Words, reply: Any) -> int:
    return (size_of(node, words[1]) if len(words) > 1 else len(node.store.data)) // 32


def _area(node: Any, words: Words, reply: Any) -> int:
    """We cannot tell how many places were in the area, so assume up to 1,000."""
    return 5000 + 200 * min(sum(_sizes(node, words)), 1000)


def _subsequence(node: Any, words: Words, reply: Any) -> int:
    return 200 * (size_of(node, words[1]) + 4) * (size_of(node, words[2]) + 4)


def _keyspace(node: Any, words: Words, reply: Any) -> int:
    return 8 * len(node.store.data)


def _page(node: Any, words: Words, reply: Any) -> int:
    """A page of SCAN or its relatives, of which MATCH may have hidden most."""
    is_keyspace = words[0].lower() == "scan"
    size = len(node.store.data) if is_keyspace else size_of(node, words[1])
    if reply is not None and size > SMALL:
        size = min(size, read_scan(words, 2 if is_keyspace else 3, is_keyspace)[1])
    return 200 + 12 * size


PRICES: Final[dict[str, Price]] = {
    **each("copy sunion sunionstore", _all_elements(4)),
    **each("bitcount bitpos", _bit_range),
    "bitop": _all_elements(12),
    **each("dump restore restore-asking sort sort_ro zunion zunionstore", _all_elements(40)),
    **each("sinter sintercard sinterstore zinter zintercard zinterstore", _intersection),
    **each("sdiff sdiffstore zdiff zdiffstore", _difference),
    **each("linsert lpos lrem", _search),
    **each("hrandfield randomkey", _random_pick),
    **each("georadius georadius_ro georadiusbymember georadiusbymember_ro", _area),
    **each("geosearch geosearchstore", _area),
    **each("incrbyfloat hincrbyfloat", _each_argument(500)),
    "pfadd": _each_argument(300),
    "xpending": _pending,
    **each("pfcount pfmerge", _each_argument(20_000)),
    **each("scan hscan sscan zscan", _page),
    "zrangestore": _stored,
    "lcs": _subsequence,
    "keys": _keyspace,
}
