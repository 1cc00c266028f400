"""Background work on the store, done in small steps between client requests.

A chore is a function that works for a few milliseconds and returns whether it has more to do. It
must not change anything that a handler could notice. `wake` is called when the first chore is
queued. The store's owner then calls `do_some` periodically until none are left.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

Chore = Callable[[], bool]


class Chores:
    """A round-robin queue of chores."""

    __slots__ = ("_waiting", "may_answer", "wake")

    def __init__(self) -> None:
        self._waiting: deque[Chore] = deque()
        self.wake: Callable[[], object] | None = None
        self.may_answer = False  # the running read may return a future that a chore sets

    def add(self, chore: Chore) -> None:
        """Queue a chore, unless it is already queued."""
        if chore in self._waiting:
            return
        self._waiting.append(chore)
        if self.wake is not None and len(self._waiting) == 1:
            self.wake()

    def do_some(self) -> bool:
        """Run one step of the next chore, and return whether any chores are left."""
        if self._waiting:
            chore = self._waiting.popleft()
            if chore():
                self._waiting.append(chore)
        return bool(self._waiting)
