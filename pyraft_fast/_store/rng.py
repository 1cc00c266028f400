"""Random numbers that are the same on every node, and cheap to seed for each command.

SPOP must remove the same member everywhere. So a command's numbers follow from the cluster's seed
and the command's position in the log. The position alone is not enough: another group, a restored
backup or a copy of the cluster would draw the same "unique" ids again. All of those begin with a
new term, so each leader puts a fresh seed from its operating system into its first entry.

Older releases ignore those seeds, so below the level `rules.RANDOM_SEEDS` only the position counts.
A cluster gets its first seed from the entry that raises it to that level, or from the snapshot that
it is founded on.

Seeding `random.Random` takes microseconds, longer than most commands run, so we use
`_rng.Generator`. Its numbers can be predicted from earlier ones. Do not use it for secrets.
"""

import hashlib
import random
from typing import Any, Final

from pyraft_fast._native._rng import Generator

_MASK: Final = 2**64 - 1
_NO_SEED: Final = bytes(32)  # stands in while the cluster has no seed


class SeededRandom(random.Random):
    """A `random.Random` whose sequence depends only on its seed.

    Commands use `random()`, which gives the same floats under every Python version.
    """

    _source: Generator
    _has_cluster_seed = False

    def __new__(cls, *_: object) -> SeededRandom:
        made = super().__new__(cls)
        made._source = source = Generator()
        # Bind the generator's methods directly. Most commands that draw do so only once.
        made.random = source.random  # type: ignore[method-assign]
        made.getrandbits = source.getrandbits  # type: ignore[method-assign]
        return made

    def start(self, seed: bytes, stream: int) -> None:
        """Begin sequence number `stream` of a seed, which is empty if the cluster has none yet."""
        self._source.start(seed, stream)
        self._has_cluster_seed = bool(seed)
        self.gauss_next = None

    def start_at(self, seed: bytes, major: int, minor: int) -> None:
        """Begin the sequence of a pair of counters, such as an entry's index and a place in it.

        They are mixed in one after the other. Packed into one integer, they would overlap once
        either had outgrown its bits, and two commands would draw the same ids.

        No replay below level 10 uses this method. So it need not draw what older releases do, and
        takes zeros for a missing seed, where `start` falls back to their generator.
        """
        self.start(seed or _NO_SEED, major)
        self._source.branch(minor)

    def seed(self, a: object = None, version: int = 2) -> None:
        """Start over from an int. With a cluster seed, text counts too, and None does nothing."""
        if isinstance(a, int):
            self._source.state = a & _MASK
        elif not self._has_cluster_seed:
            # Without a cluster seed we must draw what older releases do, and they treat anything
            # but an int as 0, even None.
            self._source.state = 0
        elif a is not None:
            self._source.start(hashlib.sha256(ascii(a).encode()).digest(), 0)
        self.gauss_next = None

    # `random.Random` looks this up on the class when it builds integers from bits.
    def getrandbits(self, k: int, /) -> int:
        """An int of `k` random bits; raises ValueError for a negative `k`."""
        return self._source.getrandbits(k)

    def getstate(self) -> Any:
        """The state, to be given to `setstate`."""
        return self._source.state

    def setstate(self, state: object) -> None:
        """Continue from what `getstate` returned."""
        self.seed(state)
        # `seed` has restored a state that is one int. With a cluster seed, the state has four ints.
        if self._has_cluster_seed and isinstance(state, (tuple, list)):
            self._source.state = tuple(state)


def independent_random(seed: bytes) -> SeededRandom:
    """A generator for code that runs on one node only."""
    rng = SeededRandom()
    rng.start(seed, 0)
    return rng
