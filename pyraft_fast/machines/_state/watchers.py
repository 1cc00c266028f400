"""The objects that hear of each change to a table's store, above all its indexes.

An `EncodedStore` has a list of watchers, and reports to them. All versions of a machine's class
share that list, so it may hold stopped indexes of other versions.
"""

import gc
from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast.errors import NeedsServingThread, TryAgain

# An index's `_refresh` prefetches its items into the CPU's cache. A build passes this many at once.
CACHED_ITEMS: Final = 64


class StoreWatcher:
    """Hears of a store's changes. A subclass implements `update`, and whichever others it needs.

    `table` is the StoredDict whose commands use this watcher. If it is None, nobody calls `start`
    or `check`.
    """

    def __init__(self, table: Any = None) -> None:
        self.table = table

    def note_old(self, name: str, stored: Any) -> None:
        """Hear of the value, or None, that a change takes out of the store. `update` follows."""

    def update(self, names: Iterable[str]) -> None:
        """Hear that these items may have been set, changed or removed."""
        raise NotImplementedError

    def check(self) -> None:
        """Raise CommandError if the table must not get the running write's changes.

        The transaction calls this once all changes are known, so that a unique index can refuse.
        """

    def start(self) -> None:
        """Hear that the class of `table` is in charge."""

    def stop(self) -> None:
        """Hear that the store's contents are being replaced, which no `update` will report."""

    def restart(self) -> None:
        """Hear that the store has been emptied, or that its items read differently now."""


class DerivedIndex(StoreWatcher):
    """A lookup structure that each node derives for itself from the StoredDict `table`.

    It is not replicated and not in snapshots. After a start or a migration the node builds it
    between commands, and a write that needs it sooner builds the rest. So the result of a write
    never depends on how far a node has come. A read does the same, or gets TryAgain if the table is
    large.

    It is stopped at first, is built in short steps after `start`, and is then kept up to date by
    `update`. A subclass implements `_clear` and `_refresh`, and calls `finish_build` before a
    lookup.
    """

    def __init__(self, table: Any) -> None:
        super().__init__(table)
        self._is_started = False
        self._steps: Iterator[None] | None = None  # while it is being built
        self._missed: set[str] | None = None  # items that have changed meanwhile
        table.watchers.append(self)

    def _clear(self) -> None:
        """Forget all items."""
        raise NotImplementedError

    def _build(self, names: list[str]) -> Iterator[None]:
        """Add these items to an empty index, and yield between steps."""
        for start in range(0, len(names), thresholds.index_step_items):
            step = names[start : start + thresholds.index_step_items]
            for at in range(0, len(step), CACHED_ITEMS):
                self._refresh(step[at : at + CACHED_ITEMS])
            yield

    def _refresh(self, names: Collection[str]) -> None:
        """Bring some distinct items up to date, which may be new, changed or gone."""
        raise NotImplementedError

    def stop(self) -> None:
        """Follow the table no longer, since its contents were replaced."""
        if self._is_started:
            self._is_started = False
            self._end_steps()
            self._clear()

    def start(self) -> None:
        """Build the index in the node's spare time. The node is not ready until then."""
        if not self._is_started:
            self._is_started = True
            if self.table.data:
                self._missed = set()
                self._steps = self._all_steps(self._missed)
                # The node is not ready while `indexing` has an entry. It calls `_step` between
                # commands, until that returns False.
                jobs = self.table.store.background_jobs
                jobs.indexing[self] = self.table.store_name
                jobs.add(self._step)

    def restart(self) -> None:
        """Start over because any item may have changed. A stopped index stays stopped."""
        if self._is_started:
            self.stop()
            self.start()

    def _all_steps(self, missed: set[str]) -> Iterator[None]:
        """Build the index, and then catch up with the items that have changed meanwhile."""
        # The build begins with the table as it is now, and writes may have come since `start`. If
        # one has deleted an item, a subclass must not think that it has the item's old value.
        self._clear()
        missed.clear()
        # `dict.keys` bypasses the keyspace's own iteration, which would record a use of all keys.
        yield from self._build([*dict.keys(self.table.data)])
        # From now on `update` applies changes at once, so `missed` can only shrink.
        self._missed = None
        while missed:
            # These steps take a quarter as many items as those of the build, but at least one.
            count = min(len(missed), thresholds.index_step_items // 4 + 1)
            self._refresh([missed.pop() for _ in range(count)])
            yield

    def _end_steps(self) -> None:
        self._steps = self._missed = None
        self.table.store.background_jobs.indexing.pop(self, None)

    def _step(self) -> bool:
        """Do one step of the build, and return whether more are left."""
        collects = gc.isenabled()
        gc.disable()  # or full collections would take a third of the time
        try:
            # A step yields None, so True means that the generator is exhausted.
            if self._steps is not None and next(self._steps, True):
                self._end_steps()
        except BaseException:  # the generator has ended, so the next lookup must start over
            self.stop()
            raise
        finally:
            if collects:
                gc.enable()
        return self._steps is not None

    def update(self, names: Iterable[str]) -> None:
        """Follow a change to these items in the store, or note them for the end of the build."""
        if self._missed is not None:
            self._missed.update(names)
        elif self._is_started:
            self._refresh(dict.fromkeys(names))

    def finish_build(self) -> None:
        """Finish the build now, because the running command needs the index.

        A read of a large table gets TryAgain instead of stalling the node, provided that the node
        runs background jobs which will finish it.
        """
        table = self.table
        table.check_scan_limit()  # for `migrate`, using an index counts as a scan of the table
        if not self._is_started or self._steps is not None:
            if table.transaction.in_direct_read():  # where a signal handler could interrupt a step
                raise NeedsServingThread
            self.start()
            is_large = len(table.data) > thresholds.read_indexed_items_max
            # `wake` is None if nothing runs background jobs, as in a migration's child process.
            if is_large and not table.transaction.is_write and table.store.background_jobs.wake:
                error = TryAgain(f"this node is still indexing {table.store_name}")
                raise table.transaction.uncatchable(error)
            while self._step():
                continue
