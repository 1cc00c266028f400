"""Fuzz glob patterns against their twin: python -m tests.fuzz.fuzz_glob --count N

The seed decides everything. The exit status is 1 if they differ.
"""

import sys
from random import Random

from pyraft_fast._native._glob import Glob
from pyraft_fast._store.words import text
from tests.fuzz.command import run
from tests.support.twins import glob_twin

ALPHABETS = (b"ab*", b"ab*?", b"ab*?[]^-\\", b"a\xff\x80*[-]\xc3\xa9", b"a\0\n.$+(*")
LENGTHS = (0, 1, 2, 4, 8, 14)


def difference(rng: Random) -> str:
    """Try one random pattern on some random words; "" when both agree."""
    alphabet = rng.choice(ALPHABETS)
    pattern = bytes(rng.choices(alphabet, k=rng.choice(LENGTHS)))
    glob = Glob(pattern, 1 << 20)
    for _ in range(4):
        word = text(bytes(rng.choices(alphabet, k=rng.choice(LENGTHS))))
        wanted = glob_twin.fits(pattern, word)
        if glob.fits(word) != wanted:
            return f"{pattern!r} on {word!r}: {not wanted}"
    return ""


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 100_000))
