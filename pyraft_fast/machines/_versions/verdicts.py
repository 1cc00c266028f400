"""What a release does to one stored path, command or waiting timer, and whether it may."""

from collections.abc import Sequence
from enum import Enum, IntEnum
from typing import NamedTuple


class Fate(Enum):
    """What becomes of a path. The values are the words that `pyraft-fast versions` prints."""

    KEPT = "kept"
    NEW = "new"
    READ_AGAIN = "read again"  # a removed field is declared again, and gets its data back
    WIDENED = "widened"
    RETYPED = "has another type"  # in an empty field, or through a rollback
    RENAMED = "has other names"
    CONVERTED = "converted"
    MOVED = "moved"
    MIGRATED = "set by migrate"
    DELETED = "deleted"
    UNREAD = "no longer read"
    STILL_UNREAD = "still not read"  # an earlier release has removed it
    MISREAD = "would be misread"
    CHANGED = "changed"  # a command, for the callers of another version
    REMOVED = "removed"


class Severity(IntEnum):
    """Who objects to a verdict."""

    NONE = 0
    NOTE = 1  # the check of a release warns
    WARNING = 2  # a node warns too
    UNACCOUNTED = 3  # the check fails, but a node only warns, since the release may be right
    REFUSED = 4  # by the check, and by every node


class Verdict(NamedTuple):
    """The fate of a path such as "seats[].price", or of a command such as "sell()".

    The empty path stands for the whole machine. Each reason ends with the line that would settle
    it. A new field has a `declaration` if the program has yet to say that it is not a renamed one.
    """

    path: str
    fate: Fate
    severity: Severity = Severity.NONE
    reasons: Sequence[str] = ()
    declaration: str = ""


def refused(path: str, *reasons: str, fate: Fate = Fate.MISREAD) -> Verdict:
    """A verdict that keeps the class from using the state."""
    return Verdict(path, fate, Severity.REFUSED, reasons)


def warned(path: str, fate: Fate, reason: str) -> Verdict:
    """A verdict that is safe for the data, but probably not what the author meant."""
    return Verdict(path, fate, Severity.WARNING, [reason])
