"""RAFT.EVICT, which removes keys to free memory, and the policies that choose those keys.

The leader chooses the keys (`_server.memory.eviction`) and names them in the log, so every node
evicts the same keys at the same index. Like Redis, it samples a few random keys for each eviction
and takes the least recently or least frequently used.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.spec import Commands
from pyraft_fast._commands.state.store import Context, Store
from pyraft_fast._commands.words import Words, option, syntax_error
from pyraft_fast._native._memory import Rng, Uses, sample

COMMANDS: Final = Commands("generic")
EVICT: Final = "RAFT.EVICT"
ALL, VOLATILE = "ALLKEYS", "VOLATILE"
SAMPLE_MIN: Final = 16  # keys sampled, even for a single eviction


@COMMANDS.write(
    "RAFT.EVICT <ALLKEYS|VOLATILE> key ...", "0.2.0", "Evicts keys to free memory.", level=2,
    grows=False, is_use=False, has_slot=False, keyspace="evict", events=events.evicted,
)  # fmt: skip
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

    def keys(self, store: Store) -> dict[Any, Any]:
        """A dict whose keys are the candidates for eviction."""
        return store.data if self.which == ALL else store.deadlines

    def choose(
        self, store: Store, count: int, samples: int, uses: Uses | None, rng: Rng
    ) -> list[str]:
        """Choose up to `count` keys to evict, and at least one if there is a candidate."""
        may_go = self.keys(store)
        if self.how == "random":
            return list(dict.fromkeys(sample(may_go, count, rng)))
        found = sample(may_go, max(count * samples, SAMPLE_MIN), rng)
        if self.how == "ttl":
            deadlines, left_ms = store.deadlines, store.left_ms
            found.sort(key=lambda key: left_ms(deadlines[key]))
        elif uses is not None:
            found.sort(key=uses.worth)
        return list(dict.fromkeys(found[:count]))
