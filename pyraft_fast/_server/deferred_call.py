"""An action that runs once, soon, however often it is asked for."""

import asyncio
import contextlib
from collections.abc import Callable


class DeferredCall:
    """Calling this object runs `action` after `seconds`, or else in the loop's next turn.

    Further calls do nothing until the action has begun. So a hundred writes in one turn can each
    ask for a timeout check, and share one timer. Loop thread only, except for `from_any_thread`.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, action: Callable[[], None], seconds: float = 0.0
    ) -> None:
        self._loop = loop
        self._action = action
        self._seconds = seconds
        self._handle: asyncio.Handle | None = None
        self.is_due = False
        self.asked_at = 0.0  # in the loop's time, if there is a delay

    def __call__(self) -> None:
        if self.is_due:
            return
        self.is_due = True
        if self._seconds:
            self.asked_at = self._loop.time()
            self._handle = self._loop.call_later(self._seconds, self._run)
        else:
            self._handle = self._loop.call_soon(self._run)

    def from_any_thread(self) -> None:
        """Ask for the action from any thread. It begins after this, unless the loop is closed."""
        if not self.is_due:
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self)

    def cancel(self) -> None:
        """If the action is due, drop it and ignore further calls."""
        if self.is_due and self._handle is not None:
            self._handle.cancel()

    def _run(self) -> None:
        self.is_due = False
        self._action()
