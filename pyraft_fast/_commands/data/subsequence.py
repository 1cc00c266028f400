"""LCS: the longest common subsequence of two strings."""

from typing import Final, NamedTuple

from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.bits import bytes_of
from pyraft_fast._commands.data.strings import is_string
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._native._bits import common_runs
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
    short, long = sorted((len(first), len(second)))
    if max(short + 1, _ROW_CELLS_MIN) * (long + 1) > CELLS_MAX:
        raise context.store.behaviour.too_long(context.store, len(first), len(second))

    runs = common_runs(first, second)
    total = sum([length for _, _, length in runs])
    if options.wants_length:
        return total
    if not options.wants_places:
        return text(b"".join([first[at : at + length] for at, _, length in reversed(runs)]))
    shown = []
    for at, other_at, length in runs:
        if length >= options.length_min:
            places = [[at, at + length - 1], [other_at, other_at + length - 1]]
            shown.append([*places, length] if options.has_lengths else places)
    return {"matches": shown, "len": total}
