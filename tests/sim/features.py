"""The features of which each seed draws about half, so that every two of them meet often."""

from collections.abc import Collection, Iterable
from itertools import combinations
from random import Random
from typing import Final

# Clients with connections; see `kinds`.
CLIENTS: Final = (
    "queues", "streams", "messages", "transactions", "machines", "timers", "waiting",
    "unique indexes", "leases", "bad calls", "migrations", "users", "zookeeper", "scripts",
    "retrying", "repairs",
)  # fmt: skip
# These count as seen only if they strike. Each is a method of `Nemesis`, with this weight.
FAULTS: Final = {
    "another program": 12,
    "full memory": 8,
    "hung program": 6,
    "nodes differ": 10,
    "unexpected exception": 12,
    "failed system call": 12,
    "copied disks": 12,
    "reused address": 12,
}
SETTINGS: Final = ("priorities", "old level", "one node", "low thresholds", "old counters")
FEATURES: Final = (*CLIENTS, *FAULTS, *SETTINGS)
ONE_NODE_SHARE: Final = 0.1
# Pairs that no run has.
EXCLUSIVE: Final = {
    frozenset(("one node", other))
    for other in ("another program", "copied disks", "nodes differ", "priorities")
}


def draw(rng: Random) -> frozenset[str]:
    """Draw a run's features."""
    drawn = {name for name in FEATURES if rng.random() < 0.5} - {"one node"}
    if rng.random() < ONE_NODE_SHARE:
        return frozenset(
            {"one node"} | {one for one in drawn if {one, "one node"} not in EXCLUSIVE}
        )
    return frozenset(drawn)


def pairs(features: Iterable[str]) -> set[frozenset[str]]:
    """Every two of these."""
    return set(map(frozenset, combinations(features, 2)))


def unseen(seen: Collection[frozenset[str]]) -> list[str]:
    """The pairs that could meet, and are not among those that have."""
    return sorted(" + ".join(sorted(one)) for one in pairs(FEATURES) - EXCLUSIVE - {*seen})
