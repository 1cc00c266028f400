"""Checks the two shortcuts of the leader's pipeline against the plain way.

The leader stores a change set from its own objects, while all other nodes decode it. And it keeps
the verdict on whether it may execute calls, which events must bring up to date.
"""

from typing import Any

from pyraft_fast._store.computed import COMPUTED, ResultHeader
from pyraft_fast._store.results import unpack_change_set
from tests.unit.raft.invariants import require


class StoredResults:
    """Compares what each change set has left on the nodes that have applied it."""

    def __init__(self) -> None:
        self._first: dict[int, tuple[str, list[Any]]] = {}  # by index: a node, and what it stored

    def applied(self, applier: Any, index: int, first_command: list[Any]) -> None:
        if first_command[0] != COMPUTED:
            return
        header = ResultHeader(*first_command[1:])
        if not header.batches or header.parts:
            return

        nid, databases = applier._host.nid, applier._host.store.databases
        results, _ = unpack_change_set(header.results)
        stored = [
            _describe(databases._others.get(delta.store_name), [*delta.items, *delta.deadlines])
            for result in filter(None, results)
            for delta in result.deltas
        ]
        other, expected = self._first.setdefault(index, (nid, stored))
        rule = "a leader stores what its followers store"
        require(stored == expected, rule, index, (nid, stored), (other, expected))


def _describe(store: Any, names: list[str]) -> list[Any]:
    """Some items with their exact classes and deadlines, and the size and end of their table."""
    if store is None or not store.data:
        return []
    items = [(name, store.data.get_unpacked(name), store.deadlines.get(name)) for name in names]
    classes = [type(value) for _, value, _ in items]
    return [repr(items), classes, len(store.data), next(reversed(store.data))]


def check_verdict(replica: Any) -> None:
    """The pipeline's verdict must be the one that the replica's parts give now."""
    kept, derived = (
        replica.machines.driver.may_execute(),
        replica.cluster.availability.may_compute(),
    )
    require(kept == derived, "the pipeline knows when it may execute", replica._host.nid, derived)
