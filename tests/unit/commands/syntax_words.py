"""Random arguments that follow the syntax of a command."""

import random
from collections.abc import Iterator

from pyraft_fast._commands.syntax import KEY_WORDS, pieces

HUGE = [str(number) for number in (2**63 - 1, 2**63 - 1, 1 - 2**63, -(2**63), 2**64, 1e308, 2, 2)]
ODD = ["0", "-1", "2", "a", "", "inf", "nan", "0.5", "*", "-", "+", "(1", "km", "u8", "\udcff"]


def filled(syntax: str, rng: random.Random, is_huge: bool) -> Iterator[str]:
    """Words that follow a syntax. Most are 1, which is a count, a score, a field and an id."""
    for piece in pieces(syntax):
        if piece == "..." or (piece[0] == "[" and rng.random() < 0.5):
            continue
        if piece[0] in "[<":
            yield from filled(rng.choice(piece[1:-1].split("|")), rng, is_huge)
        elif piece.isupper():
            yield piece
        elif piece in KEY_WORDS:
            yield "k"
        elif piece == "path":
            yield rng.choice(["/k", "/k/a"])
        elif piece == "unit":
            yield "km"
        else:
            yield rng.choice(HUGE if is_huge else ODD) if rng.random() < 0.5 else "1"
