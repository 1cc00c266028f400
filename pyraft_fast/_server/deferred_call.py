"""An action that runs once, soon, however often it is asked for."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial


class DeferredCall:
    """A call runs `action` after `seconds`, or in the loop's next turn. Loop thread only."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, action: Callable[[], None], seconds: float = 0.0
    ) -> None:
        self._schedule = partial(loop.call_later, seconds) if seconds else loop.call_soon
        self._action = action
        self._is_due = False

    def __call__(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._schedule(self._run)

    def _run(self) -> None:
        self._is_due = False
        self._action()
