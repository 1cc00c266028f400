"""The parts of `_versions` that are needed to run a command.

`_versions` imports this package, so we know its objects only by protocols.
"""

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast.errors import RaftException
from pyraft_fast.machines._state.transaction import MachineTransaction


class StoredVersion(Protocol):
    """A machine's entry in the catalog."""

    @property
    def version(self) -> int:
        """The version of the stored state, or 0 if the machine has none yet."""


class Versions(Protocol):
    """A `Lineage`: all versions of one machine on one node."""

    name: str
    transaction: MachineTransaction
    conflict: str  # why this program cannot use the stored state; empty if it can

    @property
    def active(self) -> int:
        """The version whose commands run: the stored one, or the newest if there is no state."""

    @property
    def entry(self) -> StoredVersion:
        """The machine's entry in the catalog."""

    def refusal(self, name: str) -> RaftException | None:
        """The error for a command that this node cannot run now, or None if it can."""


class SwitchSteps(Protocol):
    """The `Registry`, which switches a machine to its next version."""

    def compute_switch(self, words: list[Any]) -> dict[str, Any]:
        """Run the class's converters and `migrate` as a write, on one node.

        Returns the converted items by store, which the log carries as that write's answer.
        """

    def finish_switch(
        self, words: list[Any], values: Any, store_changes: Callable[[], object]
    ) -> None:
        """Apply a switch on every node, with the `values` that `compute_switch` has returned.

        If `compute_switch` has raised, `values` is None, and the old version stays in charge.
        `store_changes` stores the changes of `migrate`. They use the tables' new names, so the
        switch must rename the tables before it calls that function.
        """
