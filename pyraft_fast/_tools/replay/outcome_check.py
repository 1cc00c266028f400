"""Compares what a restore's replay does with what the cluster did when it acknowledged the writes.

The same code is no proof of the same data. An operator's shell may lack the service's `SHOP_RATE`,
and every bill then comes out at the default rate. Only the recorded outcomes show that.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator

from pyraft_fast._native._keyspace import Outcome
from pyraft_fast._storage.outcomes import OutcomeRecord


class ReplayCheck:
    """An `OutcomeCheck` that collects its findings. `records` must be sorted by index."""

    recorded_index = sys.maxsize  # so the applier reports every entry

    def __init__(self, outcome: Outcome, records: Iterator[OutcomeRecord]) -> None:
        self._outcome = outcome
        self._records = records
        self._next = next(records, None)
        self.differing_index = 0  # of the first entry with another outcome
        self.differing: list[str] = []  # its commands; later entries may only inherit the fault
        self.unchecked_count = 0  # of entries that have an outcome, but no record

    def skip_to(self, index: int) -> None:
        """`check` passes over the records of earlier entries by itself."""

    def check(self, index: int, term: int) -> None:
        """Compare the outcome of the entry that was just applied."""
        recorded = None
        while self._next is not None and self._next.index <= index:
            if (self._next.index, self._next.term) == (index, term):
                recorded = self._next.machines, self._next.keys
            self._next = next(self._records, None)

        replayed = self._outcome.machines, self._outcome.keys
        if recorded is None:
            self.unchecked_count += any(replayed)
        elif recorded != replayed and not self.differing_index:
            self.differing_index = index
            self.differing = sorted(set(self._outcome.log[::2]))
