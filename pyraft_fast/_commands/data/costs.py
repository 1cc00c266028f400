"""The steps that a script is charged for a command, beyond its arguments and its reply.

The interpreter charges for every value that it passes (`ext/lua/_lua_meter.pxi`). That covers
LRANGE, but not SINTERCARD, which may read a million members and return one number. The spec of such
a command names a price from this module, which is charged after it has run. A step stands for 10 to
20 ns.

Prices depend on replicated data only, so every node stops a script at the same command. Changing
a price needs a new agreement level.
"""

from collections.abc import Sized
from contextlib import suppress
from typing import Final, cast

from pyraft_fast._base.limits import SCRIPT_STEPS_MAX
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.strings import find_string
from pyraft_fast._commands.script_charges import Price
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context
from pyraft_fast._store.types import Stream
from pyraft_fast._store.words import NOVALUES, Words, integer, option, read_scan
from pyraft_fast.errors import CommandError

COMMAND_STEPS_MAX: Final = SCRIPT_STEPS_MAX // 3  # one estimate alone never ends a script
BYTES_PER_UNIT: Final = 64  # a string counts as one element for every 64 bytes
STREAM_ENTRY_UNITS: Final = 8  # an entry counts as this many elements
# The fixed part, for groups whose commands take much longer than a GET.
GROUP_STEPS: Final = {"sorted-set": 30, "stream": 50, "bitmap": 80, "tree": 100, "geo": 500}


def _sizes(context: Context, words: Words) -> list[int]:
    """The number of elements in each of a command's keys."""
    try:
        keys = SPECS[words[0].lower()].keys.of(words)
    except CommandError:
        return [0]
    return [size_of(context, key) for key in keys] or [0]


def string_bytes(context: Context, key: str) -> int | None:
    """The length of the string at a key, without decoding it. None if it holds no string."""
    kind = context.store.kind(key)
    if kind is None or not issubclass(kind, (str, bytes, int, float)):
        return None
    return find_string(context.store, key).size


def size_of(context: Context, key: str) -> int:
    """The number of elements at a key."""
    length = string_bytes(context, key)
    if length is not None:
        return length // BYTES_PER_UNIT
    value = context.store.peek(key)
    if isinstance(value, Stream):
        return STREAM_ENTRY_UNITS * len(value)
    return len(value) if isinstance(value, Sized) else 0


def all_elements(steps: int) -> Price:
    """For a command that visits every element of its keys."""
    return lambda context, words, reply: 100 + steps * sum(_sizes(context, words))


def each_argument(steps: int) -> Price:
    """For a command that is slow for each argument."""
    return lambda context, words, reply: steps * (len(words) - 1)


def intersection(context: Context, words: Words, reply: object) -> int:
    """The smallest source is looked up in all of them."""
    sources = _sizes(context, words)[words[0].lower().endswith("store") :]
    return 200 + 16 * len(sources) * min(sources, default=0)


def difference(context: Context, words: Words, reply: object) -> int:
    """The first source is looked up in all of them."""
    sources = _sizes(context, words)[words[0].lower().endswith("store") :]
    return 200 + 16 * len(sources) * sum(sources[:1])


def search(context: Context, words: Words, reply: object) -> int:
    """A miss reads the whole list. A hit is cheaper, since queues find their jobs near an end."""
    is_miss = reply in (None, -1, []) or (reply == 0 and words[0].lower() == "lrem")
    return size_of(context, words[1]) // (1 if is_miss else 4)


def position(context: Context, words: Words, reply: object) -> int:
    """LPOS reads up to its match, or up to its MAXLEN."""
    steps = search(context, words, reply)
    if context.store.level < rules.SCRIPT_ALLOWANCES:
        return steps

    options = dict(zip(map(option, words[3::2]), words[4::2], strict=False))
    with suppress(CommandError):
        if type(reply) is int and integer(options.get("RANK", "1")) < 0:
            return min(steps, size_of(context, words[1]) - reply)
        if type(reply) is int:
            return min(steps, reply)
        if (count_max := integer(options.get("MAXLEN", "0"))) > 0:
            return min(steps, count_max)
    return steps


def pending(context: Context, words: Words, reply: Sized | None) -> int:
    """With IDLE, a reply shorter than asked for means that all pending entries were read."""
    if reply is None or len(words) < 8 or option(words[3]) != "IDLE" or len(reply) >= int(words[7]):
        return 0
    is_one_id = words[5] == words[6] and "-" in words[5][1:]
    if is_one_id and context.store.level >= rules.SCRIPT_ALLOWANCES:
        return 0
    stream: Stream = context.store.find(words[1])
    return 4 * len(stream.groups[words[2]].deliveries)


def stored(context: Context, words: Words, reply: object) -> int:
    """For a command that copies its result."""
    return 32 * size_of(context, words[1])


def bit_range(context: Context, words: Words, reply: object) -> int:
    """For a command that reads a string, or the part between its bounds."""
    size = size_of(context, words[1])
    bounds = words[2:4] if words[0].lower() == "bitcount" else words[3:5]
    with suppress(CommandError):
        if len(bounds) == 2 and (integer(bounds[0]) < 0) == (integer(bounds[1]) < 0):
            size = min(size, abs(integer(bounds[1]) - integer(bounds[0])) // BYTES_PER_UNIT)
        has_found = words[0].lower() == "bitpos" and type(reply) is int and reply >= 0
        if has_found and context.store.level >= rules.SCRIPT_ALLOWANCES:
            size = min(size, _bytes_before_match(words, cast(int, reply)) // BYTES_PER_UNIT)
    return 12 * size


def _bytes_before_match(words: Words, position: int) -> int:
    """The most bytes that a BITPOS can have read in vain. Raises CommandError."""
    start = max(integer(words[3]), 0) if len(words) > 3 else 0
    is_in_bits = len(words) > 5 and option(words[5]) == "BIT"
    return max(position // 8 - (start // 8 if is_in_bits else start), 0)


def random_pick(context: Context, words: Words, reply: object) -> int:
    """A pick walks a part of the table."""
    return (size_of(context, words[1]) if len(words) > 1 else len(context.store.data)) // 32


def area(context: Context, words: Words, reply: object) -> int:
    """We cannot tell how many places were in the area, so assume up to 1,000."""
    return 5000 + 200 * min(sum(_sizes(context, words)), 1000)


def subsequence(context: Context, words: Words, reply: object) -> int:
    """The table has a cell for each pair of bytes."""
    return 200 * (size_of(context, words[1]) + 4) * (size_of(context, words[2]) + 4)


def keyspace(context: Context, words: Words, reply: object) -> int:
    """For a command that visits every key."""
    return 8 * len(context.store.data)


def page(context: Context, words: Words, reply: object) -> int:
    """A page of SCAN or its relatives, of which MATCH may have hidden most."""
    is_keyspace = words[0].lower() == "scan"
    size = len(context.store.data) if is_keyspace else size_of(context, words[1])
    if reply is not None and size > thresholds.whole_scan_elements_max:
        options = read_scan(words, 2, "TYPE") if is_keyspace else read_scan(words, 3, NOVALUES)
        size = min(size, options[1])
    return 200 + 12 * size


# Programs use these commands once per element of a large collection, since in Redis their work does
# not grow with it. See `lua.budget` for what that changes.
BOUNDED_PRICES: Final = (area, random_pick, subsequence)
