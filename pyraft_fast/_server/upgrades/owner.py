"""What this package needs from the rest of the serving process."""

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast._server.upgrades.agreement import Program
from pyraft_fast.future import Future


class VersionOwner(Protocol):
    """The replica."""

    def write_ahead(self, words: list[Any], on_dropped: Callable[[], None] | None = None) -> None:
        """Propose a system command, ahead of the clients' unsent writes."""

    def propose_agreement(self, *commands: list[Any]) -> None:
        """Propose the commands that change the agreement. They may be lost, but only together."""

    def send_note(self, nid: str, note: bytes) -> None:
        """Send a note to one node, or to all others for ""."""

    def describe(self, program: Program) -> Program:
        """Add this node's clock, its memory use and the time of its start to an announcement."""

    def can_save_now(self) -> bool:
        """Whether `save_copy` would begin at once."""

    def save_copy(self, saved: Future, path: str) -> bool:
        """Write a snapshot before a migration or a rise; see `MigrationHost.save`."""

    def update_loading(self) -> None:
        """Decide again whether clients are held."""

    def update_serving(self) -> None:
        """Decide again whether reads and writes may start."""

    def agreement_changed(self) -> None:
        """An entry has changed the agreement."""

    def peer_memory_changed(self) -> None:
        """Another node has become full, or has room again."""
