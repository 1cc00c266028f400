"""Compares what a restore's replay does with what the cluster did when it acknowledged the writes.

The same code is no proof of the same data. An operator's shell may lack the service's `SHOP_RATE`,
and every bill then comes out at the default rate. Only the recorded *outcomes* show that: the
digests of each entry's effect, which a node writes beside its log (`_server.digests.outcomes`).
"""

import sys
from collections.abc import Iterator

from pyraft_fast._server.digests.old_levels import has_old_outcome
from pyraft_fast._storage.outcomes import OutcomeRecord, RecordedOutcomes
from pyraft_fast._store.store import Store


class ReplayCheck:
    """Collects the differences. The applier calls it in place of a node's own check.

    `store.outcome` always has the digests of the entry that was just applied. `records` are the
    recorded outcomes, and must be sorted by index.
    """

    # The last entry with a recorded outcome. With this value, the applier has us check every entry.
    recorded_index = sys.maxsize

    def __init__(self, store: Store, records: Iterator[OutcomeRecord]) -> None:
        self._store = store
        self._outcome = store.outcome
        self._records = records
        self._recorded = RecordedOutcomes()
        self._read_index = 0  # of the last record that was read
        self.differing_index = 0  # of the first entry with another outcome
        self.differing: list[str] = []  # its commands; later entries may only inherit the fault
        self.unchecked_count = 0  # of entries whose outcome has no record to compare it with
        self.checked_count = 0  # of those that have both
        self.has_old_outcomes = False  # some of the unchecked entries have handlers below level 13

    def skip_to(self, index: int) -> None:
        """Do nothing, since `records` already begin after the snapshot."""

    def check(self, index: int, term: int) -> None:
        """Compare the outcome of the entry that was just applied."""
        # An archive may have millions of records, so read only as far as the first later one. That
        # one is needed, because it says which entries before it had no outcome.
        while self._read_index <= index and (record := next(self._records, None)) is not None:
            self._recorded.add(record)
            self._read_index = record.index

        # One digest covers the commands of machines, and one all others. Each is 0 if none ran.
        replayed = self._outcome.machines, self._outcome.keys
        # `take` returns the recorded pair, or None if the files do not tell. If the entry has an
        # outcome now but is known to have had none, it returns (0, 0), which is a difference.
        recorded = self._recorded.take(index, term, has_outcome=any(replayed))
        is_old = has_old_outcome(self._store)
        self.has_old_outcomes |= is_old
        if recorded is None or is_old:
            self.unchecked_count += any(replayed)
            return
        self.checked_count += any(replayed)
        if recorded != replayed and not self.differing_index:
            self.differing_index = index
            self.differing = sorted(set(self._outcome.log[::2]))  # it alternates names and digests
