"""Sends a Redis client's commands to a test cluster, whose leader runs writes on its stage."""

from typing import Any

from pyraft_fast import Machine
from pyraft_fast.testing import Cluster


class Staged:
    """A cluster of one node, at the newest level."""

    def __init__(self, *machines: type[Machine]) -> None:
        self.cluster = Cluster(*machines, nodes=1)
        self.node = self.cluster.node

    def __call__(self, *words: Any) -> Any:
        return self.cluster.command(*words)

    def state(self) -> dict[str, Any]:
        """The stored items of all machines."""
        stores = self.node.store.databases.others()
        names = tuple(kind.machine_name for kind in self.node.machines)
        return {
            str(one.number): dict(one.data)
            for one in stores
            if one.data and str(one.number).startswith(names)
        }
