"""What a node that had to stop leaves its program and whoever watches over that: why, and a status.

A program may wait in `join()` and then simply end, have no logging, or run the node in a thread.
It would end in silence and as if all were well. So the reason goes to standard error where no log
takes it, and the process ends with the node's status, unless the program has looked at that: then
it knows, and decides itself. Nothing here ends a process, which may have other things to do.
"""

from __future__ import annotations

import contextlib
import logging
import sys
from typing import Final

from pyraft_fast._system import exit_with


class Exit:
    """How one node ended: `status` 0 and no `reason` as long as nothing made it stop."""

    def __init__(self) -> None:
        self.status = 0
        self.reason = ""

    def begin(self) -> None:
        """The node starts, perhaps once more."""
        self.see()
        self.status, self.reason = 0, ""

    def fail(self, status: int, reason: str) -> None:
        """The node has to stop, and the process ends with that status if nobody looks."""
        self.status, self.reason = status, reason
        _unseen[self] = None
        _tell()

    def see(self) -> None:
        """The program looks."""
        if self in _unseen:
            del _unseen[self]
            _tell()


_unseen: Final[dict[Exit, None]] = {}  # of all nodes of this process, the oldest first


def _tell() -> None:
    exit_with(next((one.status for one in list(_unseen)), 0))


def is_heard(logger: logging.Logger, level: int) -> bool:
    """Whether a handler that the program has set up takes a line of that level."""
    at: logging.Logger | None = logger if logger.isEnabledFor(level) else None
    while at is not None:
        if any(h.level <= level and type(h) is not logging.NullHandler for h in at.handlers):
            return True
        at = at.parent if at.propagate else None
    return False


def say(line: str) -> None:
    """Write a line to standard error, if somebody still takes it."""
    if sys.stderr is not None:
        with contextlib.suppress(OSError, ValueError):
            sys.stderr.write(f"{line}\n")
            sys.stderr.flush()
