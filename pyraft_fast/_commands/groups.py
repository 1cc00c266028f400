"""The parts of a cluster with several groups that commands use, through `Gate.router`.

`_server.groups` implements and documents them. It imports this package, so we cannot import it.
"""

from typing import Protocol

from pyraft_fast.future import Future


class GroupState(Protocol):
    """The replicated `State` of this node's group."""

    @property
    def number(self) -> int:
        """The group's number."""


class SiblingNodes(Protocol):
    """`Siblings`: the nodes of the other groups that `--groups` runs on this host."""

    def check_stop(self) -> Future: ...
    def load_users(self) -> Future: ...
    def groups_with(self, nid: str) -> list[int]: ...
    def remove(self, nid: str) -> Future: ...
