"""Lets each batch take effect once and in order, however often it is in the log.

A session is named by its node's incarnation and a *start* number, which grows with each start of
its consensus process. Its batches are numbered from 1. An entry takes effect only if it continues
its session, or begins a newer one:

    start, batch   4, 1    4, 3   4, 2    4, 2        4, 3    5, 1    4, 4
    verdict        FRESH   GAP    FRESH   DUPLICATE   FRESH   FRESH   STALE

This depends on the log alone, so every node skips the same entries, and resending is always safe.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from pyraft_fast._base.thresholds import thresholds

FRESH: Final = 0  # takes effect
DUPLICATE: Final = 1  # was applied before
GAP: Final = 2  # an earlier batch of its session is missing
STALE: Final = 3  # of a session that a newer one replaced, or of a removed member


class _Session:
    """A session's start number, and the number of its last batch that was applied."""

    def __init__(self, start: int, last: int) -> None:
        self.start = start
        self.last = last


class Sessions:
    """The newest session of each node, by incarnation. They are part of every snapshot."""

    def __init__(self) -> None:
        self._known: dict[int, _Session] = {}
        self._removed: frozenset[int] = frozenset()

    def judge(self, incarnation: int, start: int, batch: int) -> int:
        """Classify an entry, and record it if it is FRESH.

        Incarnation 0 marks an entry outside any session, such as a repair. It is always FRESH.
        """
        if incarnation == 0:
            return FRESH
        if self._removed and incarnation in self._removed:
            return STALE

        known = self._known.get(incarnation)
        if known is not None and start == known.start:
            last = known.last
            if batch == last + 1:
                known.last = batch
                return FRESH
            return DUPLICATE if batch <= last else GAP

        if known is None or start > known.start:
            # A session must begin with its first batch, whose number is 1 except in tests.
            if batch == thresholds.first_batch_number:
                self._known[incarnation] = _Session(start, batch)
                return FRESH
            return GAP
        return STALE

    def judge_all(self, batches: Sequence[Sequence[int]]) -> int:
        """Record the batches that share one entry if all are FRESH. Otherwise return STALE.

        The leader may execute several nodes' calls to machines, and join them in one entry. Their
        results build on each other, so all take effect or none. Each item of `batches` is
        (incarnation, start, batch number, number of commands).
        """
        before = self.copy() if len(batches) > 1 else None  # a refused batch changes nothing
        for incarnation, start, batch, _ in batches:
            if self.judge(incarnation, start, batch) != FRESH:
                if before is not None:
                    self.replace(before)
                return STALE
        return FRESH

    def last(self, incarnation: int, start: int) -> int:
        """The number of a session's last applied batch, or 0."""
        known = self._known.get(incarnation)
        return known.last if known is not None and start == known.start else 0

    def distance(self, incarnation: int, start: int, batch: int) -> int:
        """How far a batch is ahead of the last one that its session has applied.

        It is 1 for the next batch, more if others must come first, and at most 0 for a batch that
        can no longer take effect.
        """
        known = self._known.get(incarnation)
        if self._removed and incarnation in self._removed:
            return 0
        if known is None or start > known.start:
            return batch - thresholds.first_batch_number + 1
        return batch - known.last if start == known.start else 0

    def reject_removed(self, removed: Iterable[int]) -> None:
        """Reject all further entries from removed incarnations."""
        self._removed = frozenset(removed)

    def keep(self, incarnations: Iterable[int]) -> None:
        """Forget the sessions of all other incarnations."""
        stay = set(incarnations)
        self._known = {
            incarnation: session
            for incarnation, session in self._known.items()
            if incarnation in stay
        }

    def replace(self, known: Mapping[int, tuple[int, int]]) -> None:
        """Restore the sessions from a snapshot."""
        self._known = {
            incarnation: _Session(pair[0], pair[1]) for incarnation, pair in known.items()
        }

    def copy(self) -> dict[int, tuple[int, int]]:
        """Return (start, last applied batch) by incarnation, as a snapshot stores it."""
        return {
            incarnation: (session.start, session.last)
            for incarnation, session in self._known.items()
        }
