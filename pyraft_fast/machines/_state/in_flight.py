"""Tracks the writes that the leader has run, and whose log entries are not applied yet.

Before each batch, the write pipeline tells us which calls are in flight. Building the overlays from
that list would repeat the work for every call in it. But the list usually just slides along:

    in the overlays     A B C D
    still in flight         C D      so we retire A and B, and keep the rest
"""

from typing import TypeAlias

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._queues import Queue
from pyraft_fast._store.results import StoreChange
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.transaction import MachineTransaction

# The changes of one call, for each store that it has changed.
CallChanges: TypeAlias = list[StoreChange]


class InFlight:
    """Keeps the overlays from one batch to the next, so that a call is added only once."""

    def __init__(self, transaction: MachineTransaction) -> None:
        self._transaction = transaction
        self._overlays: dict[str, Overlay] = {}  # by store name
        self._calls: Queue[CallChanges] = Queue()  # the calls in the overlays, oldest first

    def begin(self, batches: list[list[CallChanges]]) -> None:
        """Let the following calls see the changes of these batches, which are oldest first.

        If the pipeline has dropped results that we hold, the overlays are built anew.
        """
        transaction = self._transaction
        transaction.overlays = self._overlays
        if self._retire_applied(batches):
            self._continue_overlays()
            return

        for store_name, overlay in self._overlays.items():
            transaction.put_overlay_back(store_name, overlay)
        self._overlays.clear()
        while self._calls.size:  # `clear` would make a new list
            self._calls.popleft()
        for batch in batches:
            for call in batch:
                self.add(call)

    def _continue_overlays(self) -> None:
        for store_name in list(self._overlays):
            overlay = self._overlays[store_name]
            # `changed_by` has the items that are still in flight. An overlay without any can go.
            if not overlay.changed_by:
                self._transaction.put_overlay_back(store_name, self._overlays.pop(store_name))
                continue
            if overlay.needs_clock():
                self._transaction.databases.enter(store_name)
            overlay.begin_batch()

    def _retire_applied(self, batches: list[list[CallChanges]]) -> bool:
        """Take the calls that come before these batches out of the overlays.

        Returns False if the caller must rebuild the overlays. That is so if the batches are not the
        tail of the calls that we hold, or if rebuilding is quicker.
        """
        count = 0
        first = None
        last = None
        for batch in batches:
            if batch:
                if first is None:
                    first = batch[0]
                last = batch[-1]
                count += len(batch)

        calls = self._calls
        if not 0 < count <= calls.size:
            return False
        # The pipeline passes the very objects that `add` was given, so we compare by identity.
        if calls.at(calls.size - 1) is not last or calls.at(calls.size - count) is not first:
            return False

        while calls.size > count:
            call = calls.popleft()
            for change in call:
                overlay = self._overlays[change.store_name]
                if len(change.items) > thresholds.bulk_items_min + len(overlay.changed_by) // 2:
                    # Retiring takes time for each item. This call has well over half of them, as
                    # after `clear`, so adding the other calls to a new overlay is quicker.
                    return False
                overlay.retire(change.items, change.deadlines)
        return True

    def add(self, call: CallChanges) -> None:
        """Show a call's changes to the calls that follow it."""
        if call:
            # This comes first. If a time limit interrupts the loop, our list has a call that the
            # pipeline's lacks, so `begin` rebuilds the half-updated overlays.
            self._calls.append(call)
            for change in call:
                overlay = self._transaction.overlay_of(change.store_name)
                if change.deadlines:
                    self._transaction.databases.enter(change.store_name)  # sets the store's clock
                overlay.add(change.items, change.deadlines, change.removed)

    def end(self) -> tuple[bool, int]:
        """Hide the changes in flight again, and return how the batch depends on time.

        The result says whether its calls dealt with any deadline, and when the first item that they
        saw alive expires, or 0. `overlay` explains how that limits the timestamp of the log entry.
        """
        self._transaction.overlays = None
        is_timed = False
        until_ms = 0
        for overlay in self._overlays.values():
            is_timed = is_timed or overlay.is_timed
            if overlay.until_ms:
                until_ms = min(until_ms or overlay.until_ms, overlay.until_ms)
        return is_timed, until_ms
