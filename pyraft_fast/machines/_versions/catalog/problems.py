"""The kinds of problems that hold up a migration.

When a migration fails, the leader stores the reason in the catalog. Operators read it, and the next
attempt depends on it, even under another leader. It is stored only as text, which other releases
read and write too. So the phrases below must not change, and only this module knows them.
"""

from enum import Flag, auto
from typing import Final

from pyraft_fast.errors import StorageError, TryAgain

TEXT_CHARS_MAX: Final = 1000
_FAILED: Final = "its migration failed: "
_NEEDS_OTHER: Final = "was not executed: it calls version"
_ENDED_EARLY: Final = "its process ended early"


class Problem(Flag):
    """A failure, and its cause if that changes the next attempt."""

    FAILED = auto()  # the machine's own migration has failed
    NEEDS_OTHER = auto()  # it calls a version that another machine has yet to reach
    ENDED_EARLY = auto()  # its child process died, so it must not run in the node's own


def read_problem(text: str) -> Problem:
    """The kinds of a stored problem. Waiting for another machine's migration has none."""
    kinds = Problem(0)
    if text.startswith(_FAILED):
        kinds |= Problem.FAILED
    if _NEEDS_OTHER in text:
        kinds |= Problem.NEEDS_OTHER
    if _ENDED_EARLY in text:
        kinds |= Problem.ENDED_EARLY
    return kinds


def failure_text(error: Exception) -> str:
    """The problem to store for a migration that has raised this error."""
    # The round trip replaces lone surrogates, which are not valid in UTF-8.
    return f"{_FAILED}{error}".encode(errors="replace").decode()[:TEXT_CHARS_MAX]


def needs_other(command: str, machine: str, wanted: int, active: int) -> TryAgain:
    """The error for a command that calls a version which is not in charge."""
    return TryAgain(f"'{command}' {_NEEDS_OTHER} {wanted} of {machine}, which has version {active}")


def ended_early() -> StorageError:
    """The error for a child process that has left no result."""
    return StorageError(f"{_ENDED_EARLY}, from a crash or for lack of memory or disk space")
