"""Applies each batch exactly once.

Every serving process has a session, named by the node's incarnation and a growing start
number. Its batches are numbered from 1. An entry takes effect only if it continues its session
without a gap, or begins a newer one. This depends on the log alone, so every node skips the same
entries, and resending is always safe.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

FRESH: Final = 0  # takes effect
DUPLICATE: Final = 1  # was applied before
GAP: Final = 2  # an earlier batch of its session is missing
STALE: Final = 3  # of a session that a newer one replaced, or of a removed member


class Sessions:
    """{incarnation: (start, last applied batch)}; part of every snapshot."""

    def __init__(self) -> None:
        self._known: dict[int, tuple[int, int]] = {}
        self._removed: frozenset[int] = frozenset()

    def judge(self, origin: int, start: int, batch: int) -> int:
        """Classify an entry, and record it if it is FRESH. Incarnation 0 has no session."""
        if origin == 0:
            return FRESH
        if origin in self._removed:
            return STALE
        known_start, last = self._known.get(origin, (-1, 0))
        if start == known_start:
            if batch == last + 1:
                self._known[origin] = (start, batch)
                return FRESH
            return DUPLICATE if batch <= last else GAP
        if start > known_start:
            if batch == 1:
                self._known[origin] = (start, 1)
                return FRESH
            return GAP
        return STALE

    def last(self, origin: int, start: int) -> int:
        """The number of a session's last applied batch, or 0."""
        known_start, last = self._known.get(origin, (-1, 0))
        return last if start == known_start else 0

    def distance(self, origin: int, start: int, batch: int) -> int:
        """1 for the batch that is next in its session; less for one that cannot take effect."""
        known_start, last = self._known.get(origin, (-1, 0))
        if start < known_start or origin in self._removed:
            return 0
        return batch - last if start == known_start else batch

    def bar(self, removed: Iterable[int]) -> None:
        """Reject all further entries from removed incarnations."""
        self._removed = frozenset(removed)

    def keep(self, incarnations: Iterable[int]) -> None:
        """Forget the sessions of all other incarnations."""
        stay = set(incarnations)
        self._known = {origin: pair for origin, pair in self._known.items() if origin in stay}

    def replace(self, known: Mapping[int, tuple[int, int]]) -> None:
        """Restore the sessions from a snapshot."""
        self._known = {origin: (pair[0], pair[1]) for origin, pair in known.items()}

    def copy(self) -> dict[int, tuple[int, int]]:
        """A copy for a snapshot."""
        return dict(self._known)
