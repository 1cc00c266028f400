"""LCS: the longest common subsequence of two strings.

Adjacent cells in a row of the usual table differ by 0 or 1. We store each row as bits and compute
it with a few integer operations (Hyyrö, "Bit-parallel LCS-length computation revisited").
"""

from typing import Final, NamedTuple

from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.bits import bytes_of
from pyraft_fast._commands.data.strings import is_string
from pyraft_fast._commands.spec import Commands
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Reply, Words, integer, option, syntax_error, text
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("string")

# Redis uses 4 bytes per cell and allows 512 MB. A cell takes one bit here, but every row has a
# minimum cost, however short it is.
CELLS_MAX: Final = 128 * 1024 * 1024
_ROW_CELLS_MIN: Final = 512


class _LcsOptions(NamedTuple):
    wants_length: bool
    wants_places: bool
    has_lengths: bool  # WITHMATCHLEN
    length_min: int


class _Match(NamedTuple):
    """A run of bytes common to both strings, and its start in each."""

    first: int
    second: int
    length: int


def _read_options(words: Words) -> _LcsOptions:
    flags = set()
    length_min, at = 0, 3
    while at < len(words):
        name = option(words[at])
        if name in ("LEN", "IDX", "WITHMATCHLEN"):
            flags.add(name)
        elif name == "MINMATCHLEN" and at + 1 < len(words):
            length_min = max(0, integer(words[at + 1]))
            at += 1
        else:
            raise syntax_error()
        at += 1
    if {"LEN", "IDX"} <= flags:
        raise CommandError("If you want both the length and indexes, please just use IDX.")
    return _LcsOptions("LEN" in flags, "IDX" in flags, "WITHMATCHLEN" in flags, length_min)


def _rows(short: bytes, long: bytes) -> list[int]:
    """One row per prefix of `short`. Bit i is 0 if byte i of `long` extends the subsequence."""
    places = {
        byte: int(long[::-1].translate(_ONE_OF[byte]), 2) if long else 0 for byte in set(short)
    }
    every = (1 << len(long)) - 1
    row = every
    rows = [row]
    for byte in short:
        matched = row & places[byte]
        row = ((row + matched) | (row - matched)) & every
        rows.append(row)
    return rows


class _Digits(dict[int, bytes]):
    """For each byte, a translation table that maps it to "1" and every other byte to "0"."""

    def __missing__(self, byte: int) -> bytes:
        table = bytearray(b"0" * 256)
        table[byte] = ord("1")
        self[byte] = bytes(table)
        return self[byte]


_ONE_OF: Final = _Digits()


def _matches(first: bytes, second: bytes) -> list[_Match]:
    """The runs of the longest common subsequence that Redis would choose, last run first."""
    is_swapped = len(first) > len(second)
    short, long = (second, first) if is_swapped else (first, second)
    tables = [row.to_bytes(len(long) // 8 + 1, "little") for row in _rows(short, long)]

    found: list[_Match] = []
    run = 0  # the length of the current run
    at, to = len(short), len(long)  # one past the bytes being compared
    here = _count(tables[at], to)  # the length for short[:at] and long[:to]
    above = _count(tables[at - 1], to) if at else 0  # for short[: at - 1] and long[:to]
    while at and to:
        if short[at - 1] == long[to - 1]:
            run += 1
            at, to, here = at - 1, to - 1, here - 1
        else:
            if run:
                found.append(_Match(to, at, run) if is_swapped else _Match(at, to, run))
                run = 0
            left = here - _step(tables[at], to)
            # On a tie, Redis steps back in the second string.
            if above < left or (above == left and not is_swapped):
                above -= _step(tables[at - 1], to)
                to, here = to - 1, left
                continue
            at, here = at - 1, above
        above = _count(tables[at - 1], to) if at else 0
    if run:
        found.append(_Match(to, at, run) if is_swapped else _Match(at, to, run))
    return found


def _step(table: bytes, to: int) -> int:
    """1 if the byte before `to` extends the subsequence, otherwise 0."""
    return 1 - (table[(to - 1) >> 3] >> ((to - 1) & 7) & 1)


def _count(table: bytes, to: int) -> int:
    """The length of the subsequence within the first `to` bytes."""
    row = int.from_bytes(table[: (to + 7) >> 3], "little") & ((1 << to) - 1)
    return to - row.bit_count()


@COMMANDS.read(
    "LCS key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
    "7.0.0",
    "Returns the longest common subsequence of two strings.",
    keys=Keys(1, 2, 1),
    complexity="O(N*M), where N and M are the lengths of the strings",
    price=costs.subsequence,
)
def do_lcs(context: Context, words: Words) -> Reply:
    values = [context.store.find(key) for key in words[1:3]]
    if not all(value is None or is_string(value) for value in values):
        raise CommandError("The specified keys must contain string values")
    options = _read_options(words)
    first, second = map(bytes_of, values)
    short, long = sorted((first, second), key=len)
    if max(len(short) + 1, _ROW_CELLS_MIN) * (len(long) + 1) > CELLS_MAX:
        raise context.store.behaviour.too_long(context.store, len(first), len(second))
    if options.wants_length:
        return len(long) - _rows(short, long)[-1].bit_count()
    matches = _matches(first, second)
    if not options.wants_places:
        return text(b"".join(first[m.first : m.first + m.length] for m in reversed(matches)))
    shown = []
    for match in matches:
        if match.length >= options.length_min:
            places = [[at, at + match.length - 1] for at in (match.first, match.second)]
            shown.append([*places, match.length] if options.has_lengths else places)
    return {"matches": shown, "len": sum(match.length for match in matches)}
