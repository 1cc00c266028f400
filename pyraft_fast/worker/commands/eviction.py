"""RAFT.EVICT removes keys for want of memory, and the rules by which they are chosen.

The leader chooses (`serving.replica.evicting`) and names them in the log, so all nodes remove the
same keys at the same place. As Redis does, it looks at some random keys for each one that goes, and
takes those that were used longest ago, or least.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from pyraft_fast._memory import Dice, Uses, sample
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.records import Commands
from pyraft_fast.worker.words import Words, option, syntax_error

COMMANDS: Final = Commands("generic")
EVICT: Final = "RAFT.EVICT"
ALL, VOLATILE = "ALLKEYS", "VOLATILE"
SAMPLE_MIN: Final = 16  # keys, however few are to go


@COMMANDS.write(
    "RAFT.EVICT <ALLKEYS|VOLATILE> key ...",
    "0.2.0",
    "Removes keys for want of memory.",
    level=2,
    grows=False,
)
def do_evict(node: Any, words: Words) -> int:
    """With VOLATILE only those that still have an end: one may have been set anew meanwhile."""
    which = option(words[1])
    if which not in (ALL, VOLATILE):
        raise syntax_error()
    store: Store = node.store
    count = 0
    for key in words[2:]:
        if which == ALL or key in store.deadlines:
            count += store.delete(key)
    store.changes.evicted += count
    return count


class Policy(NamedTuple):
    """One of `settings.POLICIES` in its two parts: which keys may go, and which of them go."""

    which: str
    how: str

    @classmethod
    def of(cls, name: str) -> Policy:
        """The policy of that name, but for noeviction."""
        which, _, how = name.partition("-")
        return cls(which.upper(), how)

    def keys(self, store: Store) -> dict[Any, Any]:
        """Those that may go, as keys of a dict."""
        return store.data if self.which == ALL else store.deadlines

    def choose(
        self, store: Store, count: int, samples: int, uses: Uses | None, dice: Dice
    ) -> list[str]:
        """About so many keys of a store that are to go: at least one if any may, never more."""
        may_go = self.keys(store)
        if self.how == "random":
            return list(dict.fromkeys(sample(may_go, count, dice)))
        found = sample(may_go, max(count * samples, SAMPLE_MIN), dice)
        if self.how == "ttl":
            deadlines, left_ms = store.deadlines, store.left_ms
            found.sort(key=lambda key: left_ms(deadlines[key]))
        elif uses is not None:
            found.sort(key=uses.worth)
        return list(dict.fromkeys(found[:count]))
