"""A copy of a machine's state that is made from its change feed alone."""

from typing import Any

from pyraft_fast import Machine
from pyraft_fast.testing import Cluster


class Mirror:
    """Follows one node, until that restarts."""

    def __init__(self, cluster: Cluster, machine: type[Machine]) -> None:
        self._feed = cluster.node.machines.feed
        self._changes = cluster.node.changes(machine)
        self._state: dict[str, Any] = {}

    def state(self) -> dict[str, Any]:
        """The fields after all changes so far."""
        self._feed.has_ended = True  # so the loop ends instead of waiting
        for change in self._changes:
            if change.field is None:
                self._state = change.value
            elif not isinstance(self._state[change.field], dict):
                self._state[change.field] = change.value
            elif change.is_gone:
                self._state[change.field].pop(change.key, None)
            else:
                self._state[change.field][change.key] = change.value
        self._feed.has_ended = False
        return self._state
