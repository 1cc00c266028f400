"""The serving processes' reports about themselves, for choosing a leader."""

from __future__ import annotations

from typing import Final, NamedTuple


class Fitness(NamedTuple):
    """A node's latest report. Releases before 0.6.0 do not say whether they take writes."""

    takes_writes: bool = True  # it is not paused, and has memory and disk space left
    applied: int = 0  # the last entry that it has applied
    tick: int = 0  # when the report arrived


UNREPORTED: Final = Fitness()
