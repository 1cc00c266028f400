"""Makes sure that a node's failure is noticed, even in a program that never checks.

The reason goes to standard error if no log handler takes it. The process exits with the node's
status, unless the program has read that status. Nothing here ends the process.

Suppose a node stops on a disk error, and its script then reaches its last line. Python would exit
with 0, and a supervisor that restarts only failed services would leave it down.
"""

import contextlib
import logging
import sys
from types import TracebackType
from typing import Final, NamedTuple

from pyraft_fast._native._system import exit_with
from pyraft_fast._server.process.log_output import handler_for
from pyraft_fast.errors import RaftException


class FinalExit(NamedTuple):
    """Why a shared node stays down, so that its other processes end instead of taking it over."""

    status: int
    reason: str


class Exit:
    """How a node ended. `status` is 0 and `reason` is empty unless it failed."""

    def __init__(self) -> None:
        self.status = 0
        self.reason = ""

    def begin(self) -> None:
        self.see()
        self.status, self.reason = 0, ""

    def fail(self, status: int, reason: str) -> None:
        """Record a failure, and make `status` the exit status of the process."""
        self.status, self.reason = status, reason
        _unseen[self] = None
        _update_exit_status()

    def choose(self, status: int) -> None:
        self.see()
        self.status = status

    def see(self) -> None:
        """Note that the program knows of the failure, and so chooses its own exit status."""
        if self in _unseen:
            del _unseen[self]
            _update_exit_status()


_unseen: Final[dict[Exit, None]] = {}  # unread failures in this process, oldest first


def _update_exit_status() -> None:
    """Give the eventual exit the oldest unread failure's status. 0 keeps the program's own."""
    # `exit_with` returns at once. A hook applies the status when the interpreter exits.
    exit_with(next((failure.status for failure in list(_unseen)), 0))


def has_log_handler(logger: logging.Logger, level: int) -> bool:
    """Whether the program has a log handler that accepts `level`."""
    at: logging.Logger | None = logger if logger.isEnabledFor(level) else None
    while at is not None:
        if any(h.level <= level and type(h) is not logging.NullHandler for h in at.handlers):
            return True
        at = at.parent if at.propagate else None
    return False


def omit_traceback(refusal: Exception) -> None:
    """If this error ends the program, print only its message, as `pyraft-fast` does.

    It is about ports or files, so the lines of code that led to it would only hide the advice.
    """

    def report(
        kind: type[BaseException], error: BaseException, frames: TracebackType | None
    ) -> None:
        if error is refusal:
            print_error(f"pyraft-fast: {error}")
        else:
            sys.__excepthook__(kind, error, frames)

    # Keep the traceback if the program's own code is the cause, and leave its own hook alone.
    cause = refusal.__cause__
    is_from_program = cause is not None and not isinstance(cause, OSError | RaftException)
    if sys.excepthook is sys.__excepthook__ and not is_from_program:
        sys.excepthook = report


def print_error(line: str) -> None:
    """Write a line to standard error, unless it is closed or nothing reads it."""
    if sys.stderr is not None and not getattr(sys.stderr, "closed", False):
        handler = handler_for(sys.stderr)
        handler.handle(logging.makeLogRecord({"msg": line}))
        with contextlib.suppress(OSError, ValueError):
            handler.flush()
