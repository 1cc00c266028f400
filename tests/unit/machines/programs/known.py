"""The faults that generated programs find today, and what the drawing leaves out for each.

Every entry has a minimal program, which is a strict expected failure. Once it passes, delete the
entry, and the drawing covers that ground again.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from tests.unit.machines.programs.kinds import Kind
from tests.unit.machines.programs.player import Step

RELEASES: Final = "waits for the work on mixed releases"


class Rollback(NamedTuple):
    """A step that release 1 takes over the data of release 2."""

    step: Step
    item: Kind  # the type of the values in the dicts, and of the timers' argument
    makes_records: bool  # of a class to which release 2 adds a field
    is_last: bool  # release 2 returns after it


def _nowhere(*_: Any) -> bool:
    return False


@dataclass(frozen=True)
class KnownFault:
    """A program that fails with `symptom`, and where the drawing would meet the same fault."""

    name: str
    reason: str
    symptom: str  # a pattern for the error
    source: str
    steps: list[Step]
    in_rollback: Callable[[Rollback], Any] = _nowhere


def program(key: str = "str", value: str = "int", classes: str = "", index: str = "") -> str:
    """The source for these types. Its rows are numbers, unless `classes` declares `Row`."""
    indexes = f"by=Index('rows', {index})"
    return f"Row = int\n{classes}\nKey, Value, INDEXES = {key}, {value}, dict({indexes})\n"


MEMBER: Final = "@dataclass\nclass R:\n    name: str\n    #2 added: int = 0"

KNOWN: Final = [
    KnownFault(
        "timer-loses-new-field", f"older code drops a field of a timer's argument; {RELEASES}",
        "added=7", program(value="R", classes=MEMBER),
        [
            ("release", 2), ("write", ["m.timers.after(3, key='0').put('a', R('ann', 7))"]),
            ("release", 1), ("wait", 10), ("release", 2),
        ],
        in_rollback=lambda at: at.step[0] == "wait" and any(one.grows for one in at.item.walk()),
    ),
    KnownFault(
        "field-goes-to-neighbour", f"a record inherits its neighbour's new field; {RELEASES}",
        "added=7", program(value="R", classes=MEMBER),
        [
            ("release", 2), ("write", ["m.log.append(R('ann', 7))"]),
            ("release", 1), ("write", ["m.log.append(R('bob'))"], ["del m.log[0]"]), ("release", 2),
        ],
        in_rollback=lambda at: at.makes_records and not at.is_last,  # so it never moves them
    ),
]  # fmt: skip
