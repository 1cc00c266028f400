"""Bitmap commands: single bits, counts, bitwise operations, and integers of any width.

Bit 0 is the highest bit of the first byte. These commands store `bytes`, because decoding and
re-encoding a bitmap would cost far more than changing a bit.
"""

from collections.abc import Hashable
from typing import Any, Final

from pyraft_fast._base.limits import BULK_BYTES_MAX, MIB
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.strings import find_string, overwrite, shown, size_for_write
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._native._bits import combine, count_bits, field_patch, find_bit, read_field
from pyraft_fast._native._keyspace import StringView
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.words import Words, integer, option, raw, syntax_error
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("bitmap")

_NOT_OFFSET: Final = "bit offset is not an integer or out of range"
_REDIS_BITS_MAX: Final = 2**32
_BEYOND_STRING: Final = (
    f"bit offset is out of range: the largest is {8 * BULK_BYTES_MAX - 1}, since a string has at "
    f"most {BULK_BYTES_MAX // MIB} MiB; spread the bits over several keys"
)
_NOT_BIT: Final = "bit is not an integer or out of range"
_NOT_TYPE: Final = (
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
)
_COUNTED_AT: Final = 2  # the index of the first word of BITCOUNT's range


def bytes_of(value: object) -> bytes:
    """A stored string as bytes, b"" for a missing key. Raises WrongType."""
    if type(value) is bytes:
        return value
    return b"" if value is None else raw(shown(value))


def _bit_offset(store: Store, word: Any, width: int = 0) -> int:
    """Parse a bit offset. Given a `width`, `#3` means the fourth integer of that many bits."""
    is_place = width > 0 and str(word).startswith("#")
    offset = integer(word[1:] if is_place else word, _NOT_OFFSET)
    offset *= width if is_place else 1
    if offset < 0 or offset >> 3 >= BULK_BYTES_MAX:
        is_our_limit = 0 < offset < _REDIS_BITS_MAX and store.allows(rules.NAMED_BIT_LIMIT)
        raise CommandError(_BEYOND_STRING if is_our_limit else _NOT_OFFSET)
    return offset


def _has_bit(context: Context, words: Words) -> object:
    """Answer a SETBIT whose bit has that value already, as most of a Bloom filter's have."""
    store, key = context.store, words[1]
    bit = integer(words[3], _NOT_BIT)
    # Otherwise the write would lengthen the value, or turn a text into bytes.
    if store.kind(key) is not bytes:
        return NotImplemented
    data, offset = find_string(store, key), _bit_offset(store, words[2])
    return bit if offset >> 3 < data.size and read_field(data, offset, 1) == bit else NotImplemented


@COMMANDS.write(
    "SETBIT key offset value",
    "2.2.0",
    "Sets a bit and returns the old one.",
    noop=_has_bit,
    level=2,
    access="RW",
    pads=True,
    repeatable=True,
    events=events.set_bit,
)
def do_setbit(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    offset = _bit_offset(store, words[2])
    bit = integer(words[3], _NOT_BIT)
    if bit not in (0, 1):
        raise CommandError(_NOT_BIT)
    size = size_for_write(store, key)
    was = read_field(find_string(store, key), offset, 1)
    if offset >> 3 >= size or was != bit or store.kind(key) is not bytes:
        _write_field(store, key, offset, 1, bit)
    return was


def _write_field(store: Store, key: Key, offset: int, width: int, value: int) -> None:
    patch = field_patch(find_string(store, key), offset, width, value)
    overwrite(store, key, offset >> 3, patch, as_text=False)


@COMMANDS.read("GETBIT key offset", "2.2.0", "Returns a bit.", fast=True)
def do_getbit(context: Context, words: Words) -> int:
    offset = _bit_offset(context.store, words[2])
    return read_field(find_string(context.store, words[1]), offset, 1)


def _span(words: Words, at: int, size: int) -> tuple[int, int]:
    """Parse start, end and unit, beginning at word `at`, for a string of `size` bytes.

    Returns the first bit, and the one after the last.
    """
    if len(words) <= at:
        return 0, 8 * size
    unit = 8
    first = integer(words[at])
    if len(words) > at + 2:
        name = option(words[at + 2])
        if name not in ("BIT", "BYTE") or len(words) > at + 3:
            raise syntax_error()
        unit = 1 if name == "BIT" else 8
    total = size * 8 // unit
    last = integer(words[at + 1]) if len(words) > at + 1 else total - 1
    if at == _COUNTED_AT and first < 0 and last < 0 and first > last:
        return 0, 0  # BITPOS differs: it still looks at the first byte
    first = max(0, first + total) if first < 0 else first
    last = max(0, last + total) if last < 0 else last
    last = min(last, total - 1)
    return (first * unit, (last + 1) * unit) if first <= last else (0, 0)


def _check_span(store: Store, words: Words, at: int) -> None:
    """Refuse a malformed range before the key is looked up, as Redis 7.4 does."""
    if len(words) > at and store.allows(rules.NEWER_ERRORS):
        if len(words) > at + 3 or len(words) == at + 1 == _COUNTED_AT + 1:
            raise syntax_error()
        if at == _COUNTED_AT:
            integer(words[at + 1])  # BITCOUNT reads the end before the unit
        _span(words, at, 0)


@COMMANDS.read(
    "BITCOUNT key [start end] [BYTE|BIT]",
    "2.6.0",
    "Counts the bits that are set.",
    complexity=LINEAR,
    price=costs.bit_range,
)
def do_bitcount(context: Context, words: Words) -> int:
    _check_span(context.store, words, _COUNTED_AT)
    if not context.store.has(words[1]):
        return 0
    data = find_string(context.store, words[1])
    if len(words) == 3:
        raise syntax_error()
    start, stop = _span(words, _COUNTED_AT, data.size)
    return count_bits(data, start, stop) if start < stop else 0


@COMMANDS.read(
    "BITPOS key bit [start] [end] [BYTE|BIT]",
    "2.8.7",
    "Finds the first 0 or 1 bit.",
    complexity=LINEAR,
    price=costs.bit_range,
)
def do_bitpos(context: Context, words: Words) -> int:
    bit = integer(words[2])
    if bit not in (0, 1):
        raise CommandError("The bit argument must be 1 or 0.")
    _check_span(context.store, words, 3)
    if not context.store.has(words[1]):
        return -1 if bit else 0
    data = find_string(context.store, words[1])
    start, stop = _span(words, 3, data.size)
    if start == stop:
        return -1
    found = find_bit(data, bit == 1, start, stop)
    return found if found >= 0 or bit or len(words) > 4 else stop  # a string is followed by zeros


def _xor_keys(keys: Words) -> list[Hashable]:
    """The keys named an odd number of times; the others cancel out."""
    odd: dict[Any, bool] = {}
    for key in keys:
        odd[key] = not odd.get(key, False)
    return [key for key, counts in odd.items() if counts]


@COMMANDS.write(
    "BITOP <AND|OR|XOR|NOT> destination key ...",
    "2.6.0",
    "Stores the result of a bitwise operation on strings.",
    keys=Keys(2, -1, 1),
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.all_elements(12),
    events=events.stores("set", 2),
)
def do_bitop(context: Context, words: Words) -> int:
    store = context.store
    name, target, keys = option(words[1]), words[2], words[3:]
    if name not in ("AND", "OR", "XOR", "NOT"):
        raise syntax_error()
    if name == "NOT" and len(keys) > 1:
        raise CommandError("BITOP NOT must be called with a single source key.")
    known = {key: _operand(store, key) for key in dict.fromkeys(keys)}
    size = max([data.size for data in known.values()])
    if not size:
        store.delete(target)
        return 0
    sources = [known[key] for key in (_xor_keys(keys) if name == "XOR" else known)]
    store.put(target, combine(name, sources, size))
    return size


def _operand(store: Store, key: Key) -> StringView:
    store.has_for_write(key)  # removes a value that has expired
    return find_string(store, key)


class _Step:
    """One GET, SET or INCRBY of BITFIELD."""

    def __init__(
        self, name: str, signed: bool, width: int, offset: int, value: int, overflow: str
    ) -> None:
        self.name, self.signed, self.width, self.offset = name, signed, width, offset
        self.value, self.overflow = value, overflow


def _read_type(word: object) -> tuple[bool, int]:
    text = str(word)
    width = integer(text[1:], _NOT_TYPE)
    if text[:1] not in ("i", "u") or not 1 <= width <= (64 if text[0] == "i" else 63):
        raise CommandError(_NOT_TYPE)
    return text[0] == "i", width


def _read_steps(store: Store, words: Words) -> list[_Step]:
    steps: list[_Step] = []
    overflow = "WRAP"
    at = 2
    while at < len(words):
        name, left = option(words[at]), len(words) - at - 1
        if name == "OVERFLOW" and left >= 1:
            overflow = option(words[at + 1])
            if overflow not in ("WRAP", "SAT", "FAIL"):
                raise CommandError("Invalid OVERFLOW type specified")
            at += 2
            continue
        if not ((name == "GET" and left >= 2) or (name in ("SET", "INCRBY") and left >= 3)):
            raise syntax_error()
        signed, width = _read_type(words[at + 1])
        offset = _bit_offset(store, words[at + 2], width)
        value = 0 if name == "GET" else integer(words[at + 3])
        steps.append(_Step(name, signed, width, offset, value, overflow))
        at += 3 if name == "GET" else 4
    return steps


def _get(data: StringView, step: _Step) -> int:
    """Read a step's integer. Bits past the end of the string are zero."""
    value = read_field(data, step.offset, step.width)
    return value - (1 << step.width) if step.signed and value >> (step.width - 1) else value


def _fitted(step: _Step, value: int) -> int | None:
    """Fit `value` into the step's width by its overflow rule; None if that rule is FAIL."""
    low = -(1 << (step.width - 1)) if step.signed else 0
    high = low + (1 << step.width) - 1
    if low <= value <= high:
        return value
    if step.overflow == "WRAP":
        return (value - low) % (1 << step.width) + low
    if step.overflow == "FAIL":
        return None
    return low if value < low else high


def _change(store: Store, key: Key, step: _Step) -> int | None:
    """Run a step and return its reply."""
    old = _get(find_string(store, key), step)
    if step.name == "GET":
        return old
    wanted = step.value + (old if step.name == "INCRBY" else 0)
    if step.name == "SET" and not step.signed:
        wanted %= 1 << 64  # -1 means the largest value
    value = _fitted(step, wanted)
    if value is None:
        return None
    _write_field(store, key, step.offset, step.width, value & ((1 << step.width) - 1))
    return value if step.name == "INCRBY" else old


def _only_reads(context: Context, words: Words) -> Any:
    """Answer a BITFIELD that only has GETs, since it changes nothing."""
    return _read_only(context.store, words[1], _read_steps(context.store, words))


def _read_only(store: Store, key: Key, steps: list[_Step]) -> Any:
    if any(step.name != "GET" for step in steps):
        return NotImplemented
    data = find_string(store, key)
    return [_get(data, step) for step in steps]


def _bitfield_access(words: Words) -> str:
    return "RW" if {"SET", "INCRBY"} & set(map(option, words[2:])) else "R"


@COMMANDS.write(
    "BITFIELD key [GET encoding offset] [OVERFLOW <WRAP|SAT|FAIL>] [SET encoding offset value] "
    "[INCRBY encoding offset increment]",
    "3.2.0",
    "Reads and changes integers in a string.",
    level=2,
    noop=_only_reads,
    access="RW",
    pads=True,
    repeatable=True,
    access_for=_bitfield_access,
    events=events.set_bits,
)
def do_bitfield(context: Context, words: Words) -> object:
    store, key, steps = context.store, words[1], _read_steps(context.store, words)
    answer = _read_only(store, key, steps)
    if answer is not NotImplemented:
        return answer
    size = max((s.offset + s.width + 7) >> 3 for s in steps if s.name != "GET")
    # As in Redis, the string grows even if every step overflows and fails.
    overwrite(store, key, max(size, size_for_write(store, key)), b"", as_text=False)
    return [_change(store, key, step) for step in steps]


@COMMANDS.read(
    "BITFIELD_RO key [GET encoding offset ...]", "6.0.0", "Reads integers in a string.", fast=True
)
def do_bitfield_ro(context: Context, words: Words) -> object:
    answer = _only_reads(context, words)
    if answer is NotImplemented:
        raise CommandError("BITFIELD_RO only supports the GET subcommand")
    return answer
