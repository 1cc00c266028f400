"""The future of a command that may wait indefinitely, such as BLPOP, WAIT or SYNC.

An ordinary future completes by itself. These commands must also end when their client disconnects,
or on CLIENT UNBLOCK. So a connection keeps such a future as `parked`, and ends it through the
methods below. The subclasses are in `waiters`, `replicas` and `rdb_export`.
"""

from collections.abc import Sequence
from typing import Any, Protocol

from pyraft_fast.future import Future


class Parked(Protocol):
    """A connection's `parked`: a `ParkedReply`, or a pop that gets one only when it needs it."""

    @property
    def cmd(self) -> Sequence[Any]: ...
    @property
    def otherwise(self) -> Any: ...
    def done(self) -> bool: ...
    def leave(self, answer: object) -> None: ...
    def dismiss(self, answer: object) -> None: ...
    def end_input(self, answer: object) -> None: ...


class ParkedReply(Future):
    """A future whose caller can stop waiting. `otherwise` is its answer on a timeout."""

    __slots__ = ("otherwise",)

    otherwise: Any

    def leave(self, answer: object) -> None:
        """Complete with `answer` at once, because the caller has gone."""
        raise NotImplementedError

    def dismiss(self, answer: object) -> None:
        """End the wait with `answer`, for a caller that is still there.

        If a pop is in flight for that caller and finds an element, it gets the element instead.
        """
        self.leave(answer)

    def end_input(self, answer: object) -> None:
        """Complete with `answer` instead of waiting, because the client sends no more."""
        self.leave(answer)

    def expect_connection(self) -> None:
        """Note that the answer goes to a socket, so its strings need not be decoded for Python."""

    def outlast_outages(self) -> None:
        """Ask the command to wait, instead of failing with CLUSTERDOWN, if there is no majority."""
