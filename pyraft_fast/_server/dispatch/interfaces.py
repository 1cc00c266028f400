"""The objects that the dispatch table uses, and whose packages it may not import."""

from collections.abc import Hashable, Iterable, Mapping, Sized
from typing import Any, Protocol

from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future

type KeysByDatabase = Mapping[int, Iterable[Hashable]]


class BlockedClients(Protocol):
    """The clients that wait in a command such as BLPOP. `clients.features.waiters` implements
    it.
    """

    @property
    def waiters(self) -> Sized:
        """The commands that are blocked now."""

    @property
    def awaited(self) -> KeysByDatabase:
        """A live view of the keys that they wait for."""

    @property
    def starting(self) -> Sized:
        """Those of the commands whose first attempt is yet to start."""

    def take_over(self, command: BoundCommand, words: Words, born: float) -> Any:
        """Like `begin`, for a write whose first attempt is in flight. Returns that attempt."""

    def begin(self, command: BoundCommand, words: Words, target: int) -> Future:
        """Try a command until it finds something or times out. The future gets its reply."""

    def start_tracking(self) -> None:
        """Begin to record which of the awaited keys are changed."""

    def stop_tracking(self) -> KeysByDatabase:
        """Stop recording, and return those keys."""

    def touched(self, keys: KeysByDatabase) -> None:
        """Wake the clients that wait for any of these keys."""

    def fills_of(self, command: BoundCommand, words: Words) -> list[Any]:
        """List the awaited keys to which a write may add elements."""

    def serve_ahead(self, fills: list[Any]) -> None:
        """Propose the attempts of the clients that writes in flight may serve."""

    def all_touched(self) -> None:
        """Wake all clients, because a snapshot has replaced the data."""
