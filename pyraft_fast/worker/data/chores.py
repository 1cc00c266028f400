"""Work on the store that nobody waits for: done bit by bit, between what clients ask for.

Each chore is a function that does some milliseconds of work, and returns whether there is more. It
changes nothing that a handler could notice. Whoever runs the store calls `do_some` now and then
while there are any; `wake` is called when there is a first one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

Chore = Callable[[], bool]


class Chores:
    """Chores that wait, and take turns."""

    __slots__ = ("_waiting", "wake")

    def __init__(self) -> None:
        self._waiting: deque[Chore] = deque()
        self.wake: Callable[[], object] | None = None

    def add(self, chore: Chore) -> None:
        """Let it be done; nothing happens if it waits already."""
        if chore in self._waiting:
            return
        self._waiting.append(chore)
        if self.wake is not None and len(self._waiting) == 1:
            self.wake()

    def do_some(self) -> bool:
        """A step of the chore whose turn it is; returns whether any are left."""
        if self._waiting:
            chore = self._waiting.popleft()
            if chore():
                self._waiting.append(chore)
        return bool(self._waiting)
