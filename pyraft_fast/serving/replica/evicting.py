"""Removes keys through the log while a node has too little memory: the leader names them.

Each command names a bounded number of keys. Behind each the memory is measured anew, and what is
under way counts as gone, so nothing goes that need not. It refuses to know how much is too much
(`memory`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import accumulate
from typing import Final

from pyraft_fast._memory import Dice, Uses
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.limits import MIB
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.propose import Proposer
from pyraft_fast.worker.commands.eviction import ALL, EVICT, Policy
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.records import level_of

KEYS_MAX: Final = 2000  # in one command: to choose them takes some milliseconds
KEYS_BYTES_MAX: Final = MIB  # their names


class Removal(Origin):
    """Who waits for the answers to the commands that remove keys."""

    def __init__(self, done: Callable[[], None]) -> None:
        super().__init__()
        self._done = done

    def proceed(self) -> None:
        if not self.waiting:
            self._done()


class Evicting:
    """Loop thread only."""

    def __init__(
        self,
        store: Store,
        proposer: Proposer,
        need: Callable[[int, str], RaftException | None],
        seed: int,
    ) -> None:
        self._store = store
        self._proposer = proposer
        self._need = need  # lets the log come to a level, or says why not
        self._dice = Dice(seed)
        self.under_way = 0  # keys that are named in commands without an answer
        self.finds_none = False  # no key may go

    def remove(
        self,
        policy: Policy,
        share: float,
        samples: int,
        uses: Uses | None,
        then: Callable[[], None],
    ) -> bool:
        """Let about this share of the keys go, as far as one command names them.

        Whether more should go at once.
        """
        stores = [one for one in self._store.databases.selectable() if policy.keys(one)]
        total = sum(len(policy.keys(store)) for store in stores)
        self.finds_none = not total
        wanted = min(total, int(share * total) + 1) - self.under_way
        if wanted <= 0:
            return False
        count, named = min(KEYS_MAX, wanted), 0
        removal = Removal(lambda: self._ended(named, then))
        for store in stores:
            part = -(-count * len(policy.keys(store)) // total)
            keys = _bounded(policy.choose(store, part, samples, uses, self._dice))
            try:
                for words in self._commands(policy, store, keys):
                    self._proposer.write(removal, words, offset_of(store))
                named += len(keys)
            except CommandError:  # a key that no command can name: others are chosen next time
                continue
        self.under_way += named
        return 0 < named < wanted

    def _ended(self, named: int, then: Callable[[], None]) -> None:
        self.under_way -= named
        then()

    def _commands(self, policy: Policy, store: Store, keys: list[str]) -> Iterator[list[str]]:
        """What removes these keys, also on nodes of the last release."""
        if not keys:
            return
        if self._need(level_of(EVICT.lower()), EVICT.lower()) is None:
            yield [EVICT, policy.which, *keys]
        elif policy.which == ALL:
            yield ["DEL", *keys]
        else:
            yield from (["PEXPIRE", key, "0", "XX"] for key in keys)


def offset_of(store: Store) -> int:
    """At which commands of the log work on the keys of a store that clients can select."""
    return -store.number if isinstance(store.number, int) else 0


def _bounded(keys: list[str]) -> list[str]:
    """As many of them as one command should name: always the first."""
    sizes = accumulate(map(len, keys))
    return [key for at, (key, size) in enumerate(zip(keys, sizes, strict=True))
            if not at or size <= KEYS_BYTES_MAX]  # fmt: skip
