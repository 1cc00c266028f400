"""Long words of every kind of content, on both sides of the sizes at which their form changes."""

from random import Random

from pyraft_fast._store.words import text

BINARY = text(Random(1).randbytes(20_000))
EMOJI = "\N{PARTY POPPER}" + "word " * 200
LONG_WORDS = [
    BINARY,
    EMOJI,
    text(Random(2).randbytes(255)),
    text(Random(3).randbytes(256)),
    text(Random(4).randbytes(3000)),
    "caf\N{LATIN SMALL LETTER E WITH ACUTE} " * 60,
    "x" * 66_000 + "\N{RIGHT SINGLE QUOTATION MARK}",
    "1\0\udcff" * 100,
    "a" * 300,
]
