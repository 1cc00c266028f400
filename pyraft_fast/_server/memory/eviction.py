"""Evicts keys through the log: the leader names them in commands of bounded size.

Memory is measured again after each command, and keys in flight count as already gone, so no more
are evicted than necessary. `memory` decides how much to evict.
"""

from collections.abc import Callable
from itertools import accumulate
from random import Random
from typing import Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.eviction import EVICT, Policy
from pyraft_fast._native._memory import Uses
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.store import Store
from pyraft_fast._store.targets import target_of
from pyraft_fast.errors import CommandError

KEYS_MAX: Final = 2000  # per command; choosing them takes a few milliseconds
KEYS_BYTES_MAX: Final = MIB  # of key names per command


class Removal(Requester):
    """Waits for the replies to one round of eviction commands."""

    def __init__(self, done: Callable[[], None]) -> None:
        super().__init__()
        self._done = done

    def proceed(self) -> None:
        if not self.waiting:
            self._done()


class Evictor:
    """Chooses keys and proposes their eviction. Loop thread only."""

    def __init__(self, store: Store, proposer: Proposer, seed: int) -> None:
        self._store = store
        self._proposer = proposer
        self._rng = Random(seed)
        self.under_way = 0  # keys in commands that have not been answered yet
        self.finds_none = False  # the policy has no candidates

    def remove(
        self,
        policy: Policy,
        share: float,
        samples: int,
        uses: Uses | None,
        then: Callable[[], None],
    ) -> bool:
        """Evict about this share of the candidate keys, up to KEYS_MAX.

        Returns whether the caller should continue right away.
        """
        total = sum(len(policy.keys(store)) for store in self._store.databases.selectable())
        self.finds_none = not total
        wanted = min(total, int(share * total) + 1) - self.under_way
        if wanted <= 0:
            return False
        count, named = min(KEYS_MAX, wanted), 0
        removal = Removal(lambda: self._ended(named, then))
        for store, chosen in policy.choose(self._store, count, samples, uses, self._rng).items():
            keys = _bounded(chosen)
            try:
                self._proposer.write(
                    removal, [EVICT, policy.which, *keys], target_of(int(store.number))
                )
                named += len(keys)
            except CommandError:  # a key that cannot be logged; the next round picks others
                continue
        self.under_way += named
        return 0 < named < wanted

    def _ended(self, named: int, then: Callable[[], None]) -> None:
        self.under_way -= named
        then()


def _bounded(keys: list[str]) -> list[str]:
    """As many keys as fit into one command, and always at least the first."""
    sizes = accumulate(map(len, keys))
    return [
        key
        for at, (key, size) in enumerate(zip(keys, sizes, strict=True))
        if not at or size <= KEYS_BYTES_MAX
    ]
