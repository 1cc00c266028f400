"""Lookup structures that each node derives from a table for itself.

A view is not replicated and not in snapshots. After a start or a migration the node builds it
between commands, and a command that needs it sooner builds the rest. So the result of a command
never depends on how far a node has come.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from pyraft_fast._native._elements import HashOrder
from pyraft_fast.errors import NeedsServingThread, TryAgain

END: Final = 1 << 32  # of a cursor, which runs through the hashes of the names
READ_NAMES: Final = 1 << 14  # hashed at a time
STEP_ITEMS: Final = 1000  # a few milliseconds
READ_ITEMS_MAX: Final = 10_000  # that a read adds to a view before it gives up


class View:
    """Base of views. `table` is the StoredDict that it follows."""

    def __init__(self, table: Any) -> None:
        self.table = table
        self._is_started = False
        self._cursor = END
        self._hashes = HashOrder()
        table.views.append(self)

    def _clear(self) -> None:
        """Forget all items."""
        raise NotImplementedError

    def _refresh(self, name: str) -> None:
        """Bring one item up to date, which may be new, changed or gone."""
        raise NotImplementedError

    def stop(self) -> None:
        """Follow the table no longer, since its contents were replaced."""
        if self._is_started:
            self._is_started, self._cursor = False, END
            self._clear()

    def start(self) -> None:
        """Build the view in the node's spare time."""
        if not self._is_started:
            self._is_started = True
            if self.table.data:
                self._cursor, self._hashes = 0, HashOrder()
                self.table.store.background_jobs.add(self._step)

    def _step(self) -> bool:
        data = self.table.data
        if self._cursor < END and self._hashes.read(data, READ_NAMES):
            page = self._hashes.page(data, self._cursor, STEP_ITEMS) if data else (0, [])
            if page is not None:
                self._cursor = page[0] or END
                self.update(page[1])
            if self._cursor == END:
                self._hashes = HashOrder()  # frees its memory
        return self._cursor < END

    def update(self, names: Iterable[str]) -> None:
        """These items have changed in the store."""
        if self._is_started:
            for name in names:
                self._refresh(name)

    def _complete(self) -> None:
        """Build what is missing. A read gets TryAgain if that would stall the node."""
        self.table.check_size()
        overlay = self.table.overlay
        if overlay is not None and overlay.unindexed:  # the stage takes these changes back
            names, overlay.unindexed = [*dict.fromkeys(overlay.unindexed)], []
            overlay.indexed += names
            for view in self.table.views:
                view.update(names)
        if self._is_started and self._cursor == END:
            return
        if self.table.work.in_direct_read():  # where a signal handler could interrupt a step
            raise NeedsServingThread
        self.start()
        table, left = self.table, len(self.table.data) * (END - self._cursor) // END
        if left > READ_ITEMS_MAX and not table.work.is_write and table.store.background_jobs.wake:
            raise TryAgain(
                f"this node is still indexing {table.title}: about {left:,} items are left"
            )
        while self._step():
            continue


class Spellings(View):
    """Finds an item by an equal key that is written differently, such as 10.5 and 10.50."""

    def __init__(self, table: Any) -> None:
        super().__init__(table)
        self._names: dict[str, tuple[str, ...]] = {}  # by canonical name, where they differ from it
        self.asked: dict[str, set[str]] = {}  # the same for keys that the running command used

    def _clear(self) -> None:
        self._names = {}

    def _refresh(self, name: str) -> None:
        try:
            canonical = self.table.names.canonical(self.table.key_of(name))
        except Exception:  # a key that no other key equals, such as a NaN from an earlier release
            return
        names = {*self._names.pop(canonical, ()), name} - {canonical}
        stored = tuple(
            one for one in names if one in self.table.data or self.table.raw(one) is not None
        )
        if stored:
            self._names[canonical] = stored

    def find(self, key: Any, name: str) -> str:
        """The name of the item whose key equals `key`, or `name` if there is none."""
        table = self.table
        canonical = table.names.canonical(key)
        self._complete()
        if table.work.looks is not None:  # the item may arrive in any spelling
            table.work.looks.append(table.key)
        asked = self.asked.setdefault(canonical, {canonical})
        asked.add(name)
        return min(filter(table.has, asked.union(self._names.get(canonical, ()))), default=name)
