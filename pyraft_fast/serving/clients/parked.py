"""An answer that may never come, so that whoever waits for it may leave."""

from __future__ import annotations

from typing import Any

from pyraft_fast.future import Future


class Parked(Future):
    """The future of a caller that is parked at this node; `otherwise`: what it gets without."""

    __slots__ = ("otherwise",)

    otherwise: Any

    def leave(self, answer: Any) -> None:
        """Wait no more, and take this answer."""
        raise NotImplementedError
