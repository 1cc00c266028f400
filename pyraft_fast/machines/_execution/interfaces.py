"""What running a command needs from `_versions`, which imports this package."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast.errors import RaftException
from pyraft_fast.machines._state.transaction import MachineTransaction


class StoredVersion(Protocol):
    """A `CatalogEntry`."""

    @property
    def version(self) -> int:
        """The version of the stored state, or 0 if the machine has none yet."""


class Versions(Protocol):
    """A `Lineage`: all versions of one machine on one node."""

    name: str
    transaction: MachineTransaction
    conflict: str

    @property
    def active(self) -> int:
        """The version whose commands run now."""

    @property
    def entry(self) -> StoredVersion:
        """The machine's entry in the catalog."""

    def refusal(self, name: str) -> RaftException | None:
        """Why this node cannot run a command now."""


class SwitchSteps(Protocol):
    """The `Registry`, which switches a machine to its next version."""

    def compute_switch(self, words: list[Any]) -> dict[str, Any]:
        """Run the program's part of a switch, on one node."""

    def finish_switch(
        self, words: list[Any], values: Any, store_changes: Callable[[], object]
    ) -> None:
        """Apply a switch with that result, on every node."""
