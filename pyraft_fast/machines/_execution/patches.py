"""Describes a long value by how it differs from the one that it replaces.

A write that appends one number to a list of 100 kB would otherwise log the whole list. Every node
has the old value, since a result is stored only in the state that it was computed from.

A patch is a list of pieces. Each is new text, or `[start, end]` for a slice of the old value. When
1 is appended to the msgpack list [7, 7, ... 7], the patch is a new length, the old items, and 1.
"""

from typing import Final, TypeAlias

from pyraft_fast._native._msgpack import shared_length
from pyraft_fast._store.results import Stored

ANCHOR_LENGTH: Final = 32  # this much of the new value is looked up in the old one
PIECES_MAX: Final = 256  # after this many, the rest of the new value becomes one last piece

Patch: TypeAlias = list[str | bytes | list[int]]


def make_patch(old: Stored, new: Stored) -> Patch:
    """A patch that turns `old` into `new`. Both are bytes, or both are strings."""
    pieces: Patch = []
    old_at = 0  # where the last shared slice ended
    new_at = 0
    # The distance from `new_at` to the next anchor. It doubles while nothing matches, so that
    # unrelated values cost few searches.
    skip = 0
    while new_at + skip + ANCHOR_LENGTH <= len(new) and len(pieces) < PIECES_MAX:
        # Look for a short piece of the new value in the old one: first where it would be if nothing
        # had moved, and then anywhere after the last match.
        at = new_at + skip
        anchor = new[at : at + ANCHOR_LENGTH]
        start = old_at + skip if old.startswith(anchor, old_at + skip) else old.find(anchor, old_at)
        if start < 0:
            skip = 2 * skip or 4
            continue

        length = _shared_length(old, start, new, at)
        pieces += [new[new_at:at], [start, start + length]]
        old_at = start + length
        new_at = at + length
        skip = 0
    return [*pieces, new[new_at:]]


def _shared_length(old: Stored, start: int, new: Stored, at: int) -> int:
    """The length of a common prefix of `old[start:]` and `new[at:]`, not always the longest."""
    if type(old) is bytes:
        return shared_length(old, start, new, at)
    # Strings are compared in chunks, which grow while they match and shrink when they do not.
    length = 0
    step = ANCHOR_LENGTH
    while step:
        piece = old[start + length : start + length + step]
        if len(piece) == step and new.startswith(piece, at + length):
            length = length + step
            step = 2 * step
        else:
            step //= 4
    return length


def apply_patch(old: Stored, pieces: Patch) -> Stored:
    """Build the new value from the old one and a patch."""
    return old[:0].join(
        [old[piece[0] : piece[1]] if type(piece) is list else piece for piece in pieces]
    )
