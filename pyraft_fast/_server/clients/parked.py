"""The future of a command that may wait indefinitely."""

from __future__ import annotations

from typing import Any

from pyraft_fast.future import Future


class ParkedReply(Future):
    """A future whose caller can stop waiting. `otherwise` is its answer on a timeout."""

    __slots__ = ("otherwise",)

    otherwise: Any

    def leave(self, answer: object) -> None:
        """Complete with `answer` at once, because the caller has gone."""
        raise NotImplementedError

    def dismiss(self, answer: object) -> None:
        """Like `leave`, for a caller that stays. It still gets the result of a write under way."""
        self.leave(answer)

    def expect_connection(self) -> None:
        """Its answer is only encoded, and so may hold raw texts."""

    def outlast_outages(self) -> None:
        """Begin to wait even if the node has no majority now."""
