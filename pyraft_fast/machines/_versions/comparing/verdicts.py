"""What a release does to one stored path, command or waiting timer, and whether it may."""

from collections.abc import Iterable, Sequence
from enum import Enum
from typing import NamedTuple

from pyraft_fast.machines._versions.schemas.losses import Loss


class Fate(Enum):
    """What becomes of a path. The values are the words that `pyraft-fast versions` prints."""

    KEPT = "kept"
    NEW = "new"
    READ_AGAIN = "read again"  # a removed field is declared again, and gets its data back
    WIDENED = "widened"
    OLD_DEFAULT = "keeps its default"  # a single value that no write has assigned
    EMPTY = "is never set"  # None in all records, beside a field that the release removes
    RETYPED = "has another type"  # that all its values fit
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


class Verdict(NamedTuple):
    """The fate of a path such as "seats[].price", or of a command such as "sell()".

    The empty path stands for the whole machine. A verdict passes unless it has `refusals`, each of
    which ends with the line that would settle it. `detail` has a few words for the plan's table. A
    new field has a `declaration` if the program has yet to say that it is not a renamed one.
    `losses` has the findings behind the refusals, if a field's type does not fit. With
    `quotes_data`, they may name a key or a value, which not every caller may see.
    """

    path: str
    fate: Fate
    refusals: Sequence[str] = ()
    detail: str = ""
    declaration: str = ""
    losses: Sequence[Loss] = ()
    quotes_data: bool = False


class Conflict(NamedTuple):
    """Why a class must not use the state of its own version. Both texts are empty if it may."""

    for_callers: str
    for_operators: str  # may quote stored data

    @classmethod
    def public(cls, text: str) -> Conflict:
        """A conflict that quotes no data, so that callers may see all of it."""
        return cls(text, text)


def refused(path: str, *reasons: str, fate: Fate = Fate.MISREAD) -> Verdict:
    """A verdict that keeps the class from using the state."""
    return Verdict(path, fate, reasons)


def refused_for_item(path: str, reason: str) -> Verdict:
    """A refusal that rests on one stored item, and may quote it."""
    return refused(path, reason)._replace(quotes_data=True)


def refusals_in(verdicts: Iterable[Verdict]) -> list[str]:
    """The reasons of all verdicts that do not pass."""
    return [reason for verdict in verdicts for reason in verdict.refusals]


def accepting(line: str) -> str:
    """The advice for a difference that is harmless if the class lists `line` in `accepts`."""
    return f"give the class `accepts=[{line!r}]`"
