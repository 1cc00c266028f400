"""What a shard needs of its front: of those whom it serves, and who wait for its keys."""

from __future__ import annotations

from typing import Any, Protocol

from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future


class Front(Protocol):
    """Whom a shard serves, as it sees them. `dispatch.Desk` is one."""

    loading: bool  # the data are those of no entry: no command may use them
    is_full: bool  # no command is taken that may need more memory

    def begin_load(self, now: float) -> None:
        """From now on that is so; who waits for a read may not notice."""

    def go_on(self, error: RaftException | None = None) -> None:
        """Run the reads that were held up by that, or answer them with `error`."""

    def sweep(self, now: float) -> None:
        """Refuse reads that have been held up for too long."""

    def resume(self) -> None:
        """There is room for writes again."""

    def halt(self) -> None:
        """The data are wrong: nothing that came from them may leave any more."""

    def hears(self) -> bool:
        """Whether somebody is told what others write."""

    def catch_up(self) -> Future:
        """A linearizable read, of nothing."""


class Callers(Protocol):
    """Who waits for keys to be touched."""

    waiters: dict[Any, None]

    def look(self) -> None:
        """From now on note which of these keys are touched."""

    def look_away(self) -> Any:
        """End that; returns them."""

    def touched(self, keys: Any) -> None:
        """An entry has changed these keys, or may have."""

    def all_touched(self) -> None:
        """The data came from elsewhere."""
