"""RAFT.EVICT, which removes keys to free memory, and the policies that choose those keys.

The leader chooses the keys (`_server.memory.eviction`) and names them in the log, so every node
evicts the same keys at the same index. Like Redis, it samples a few random keys for each eviction
and takes the least recently or least frequently used. The keys of all databases compete, as if they
were in one.
"""

from collections.abc import Sized
from itertools import repeat
from random import Random
from typing import Final, NamedTuple

from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._memory import Rng, Uses, sample
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words, option, syntax_error

COMMANDS: Final = Commands("generic")
EVICT: Final = "RAFT.EVICT"
ALL, VOLATILE = "ALLKEYS", "VOLATILE"
SAMPLE_MIN: Final = 16  # keys sampled, even for a single eviction


@COMMANDS.write(
    "RAFT.EVICT <ALLKEYS|VOLATILE> key ...",
    "0.2.0",
    "Evicts keys to free memory.",
    level=2,
    grows=False,
    is_use=False,
    has_slot=False,
    keyspace="evict",
    events=events.evicted,
)
def do_evict(context: Context, words: Words) -> int:
    """VOLATILE skips keys without a deadline, which were overwritten after they were chosen."""
    which = option(words[1])
    if which not in (ALL, VOLATILE):
        raise syntax_error()
    store = context.store
    count = 0
    for key in words[2:]:
        if which == ALL or key in store.deadlines:
            count += store.delete(key)
            store.changes.forget_uses(key, store.number)
    store.changes.evicted += count
    return count


class Policy(NamedTuple):
    """One of `settings.POLICIES`: which keys are candidates, and how to choose among them."""

    which: str
    how: str

    @classmethod
    def of(cls, name: str) -> Policy:
        """Parse any policy name except noeviction."""
        which, _, how = name.partition("-")
        return cls(which.upper(), how)

    def keys(self, store: Store) -> Sized:
        """The table whose keys are the candidates for eviction."""
        return store.data if self.which == ALL else store.deadlines

    def choose(
        self, main: Store, count: int, samples: int, uses: Uses | None, rng: Random
    ) -> dict[Store, list[str]]:
        """Choose up to `count` keys to evict from all databases, and return them by database."""
        sample_size = count if self.how == "random" else max(count * samples, SAMPLE_MIN)
        sampled = self._sample(main, sample_size, rng)
        stores: list[Store] = []
        keys: list[str] = []
        scores: list[int] = []
        for store, candidates in sampled.items():
            stores += [store] * len(candidates)
            keys += candidates
            scores += self._scores(store, candidates, uses)
        ranking = list(range(len(keys)))
        if len(sampled) > 1:
            rng.shuffle(ranking)  # or the first database would lose every tie
        ranking.sort(key=scores.__getitem__)
        chosen: dict[Store, list[str]] = {}
        for at in ranking[:count]:
            chosen.setdefault(stores[at], []).append(keys[at])
        return {store: list(dict.fromkeys(names)) for store, names in chosen.items()}

    def _sample(self, main: Store, size: int, rng: Random) -> dict[Store, list[str]]:
        """Draw `size` candidates. Each has the same chance, whichever database it is in."""
        stores = [store for store in main.databases.selectable() if self.keys(store)]
        if not stores:
            return {}
        total = sum(len(self.keys(store)) for store in stores)
        sampled = {}
        # Shares are rounded at random: one of 0.1 keys becomes one key in every tenth sample.
        remainder = rng.randrange(total)
        for store in stores:
            share, remainder = divmod(size * len(self.keys(store)) + remainder, total)
            if share and self.which == ALL:
                sampled[store] = sample(store.data, share, Rng(rng.getrandbits(63)))
            elif share:
                sampled[store] = store.deadlines.sample(share, rng.random)
        return sampled

    def _scores(self, store: Store, keys: list[str], uses: Uses | None) -> list[int]:
        """A score for each of these keys of `store`. The lowest is evicted first."""
        if self.how == "ttl":
            return [store.left_ms(store.deadlines[key]) for key in keys]
        if self.how == "random" or uses is None:
            return [0] * len(keys)
        return list(map(uses.worth, keys, repeat(store.number)))
