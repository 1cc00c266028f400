"""A client's copy of the machines, on which `node.until` and `node.changes` run as on a node.

A client has a complete node object, which is just not running. We load the owner's data into that
node's stores, and into its feed of recent changes. The ordinary code for reads then works
unchanged.

The owner's `publisher` sends a copy, and then the changes. All of this runs in the relay loop.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.agreement import read_agreement
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.store import Store
from pyraft_fast.machines._feed.topics import BufferedChange
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._state.store_view import StoreView


class Mirror:
    """Loads and updates the copy, runs reads on it, and wakes those that wait for a change."""

    def __init__(self, machines: Machines, store: Store) -> None:
        self.cluster = 0  # the cluster's id, known after the first copy
        self.is_loaded = False
        self._machines = machines
        self._store = store
        self._parts: dict[str, StoreView] = {}  # by title
        self._history: list[list[Any]] = []
        self._waits: dict[asyncio.Future[None], Wait] = {}
        self._failures: dict[str, int] = {}  # `BoundCommand` counts errors here; nothing reads them

    def begin(self, agreement: bytes, version: int, now_ms: int, moment_us: int) -> None:
        """Drop the old copy, and adopt the owner's rules, position in the log, and time."""
        self.invalidate()
        store = self._store
        for lineage in self._machines.versions.lineages.values():
            lineage.stop_indexes()  # its indexes, which describe the old data
            lineage.evidence.clear()
            lineage.transaction.end()  # we may have been forked in the middle of a command

        # If the node has run in this process before, these callbacks belong to its stopped serving
        # loop, and must not be called.
        store.detach_node()
        store.clear()
        store.agree(read_agreement(agreement))
        store.version = version
        store.now_ms = now_ms
        store.moments.load(moment_us)
        self._history = []

    def add_items(self, title: str, items: list[list[Any]]) -> None:
        """Load a piece of a store."""
        store = self._store.databases.enter(title)
        for name, deadline, stored in items:
            store.load_thawed(name, stored, deadline)

    def add_history(self, rows: list[list[object]]) -> None:
        """Load a piece of the owner's feed, so that readers can resume at an earlier position."""
        self._history += rows

    def finish(self, cluster: int, missing: list[int]) -> None:
        """Attach the machines to the loaded stores, restore the feed, and allow reads.

        The history has every change after the position `missing`. A position is a log index
        (`entry`), and a change's `place` within that entry.
        """
        parts = self._parts = {}
        for lineage in self._machines.versions.lineages.values():
            lineage.examine()  # checks whether our class fits the loaded data
            release = lineage.releases.get(lineage.active)
            # Our program may lack the version that the owner uses. That machine then gets no parts,
            # and its history and updates are skipped.
            if release is not None:
                # One store holds the plain fields, and each table has its own.
                own = release.machine._fields, *release.tables.values()
                parts.update({part.store_name: part for part in own})

        rows, self._history = self._history, []
        before = {(entry, place): stored for entry, place, title, _, stored in rows if not title}
        history = [
            BufferedChange(
                entry, place, parts[title], name, stored, before.get((entry, place), ...)
            )
            for entry, place, title, name, stored in rows
            if title in parts
        ]
        self._machines.feed.restore((missing[0], missing[1]), history)
        self.cluster, self.is_loaded = cluster, True

    def update(self, version: int, now_ms: int, updates: list[list[Any]], moment_us: int) -> None:
        """Store the changes of some commands, and wake the conditions that have looked at them."""
        touched: set[Any] = set()
        self._store.now_ms = now_ms
        self._store.moments.load(moment_us)
        for entry, title, changes, deadlines, removed in updates:
            part = self._parts.get(title)
            if part is None:  # the owner runs another version of the program
                continue

            # Store the changes as if a write had made them here, so that the feed sees them too.
            self._store.version = entry
            part.changes.update(changes)
            part.deadlines.update(deadlines)
            part.removed.update(removed)
            part.store_directly(self._store.databases.enter(title))
            part.forget()  # clears the view for the next command's changes
            if self._waits:
                # A read waits for the whole store (`part.machine_key`), or for single items. As on
                # a node, a new deadline alone does not wake the readers of an item.
                touched.update([part.machine_key], ((title, name) for name in changes))
        self._store.version = version

        for woken, wait in self._waits.items():
            if not (woken.done() or touched.isdisjoint(wait.keys)):
                woken.set_result(None)

    def invalidate(self) -> None:
        """Mark the copy as out of date, and wake all waiting reads so that they notice."""
        self.is_loaded = False
        for woken in self._waits:
            if not woken.done():
                woken.set_result(None)

    def run(self, name: str, function: Callable[[], object]) -> object:
        """Run a function as a read. The result may be an error, or a `Wait`."""
        # Wrap it as a command, so that errors are treated as on a node.
        # `handed_out` copies the result, so that the caller cannot change the mirror through it.
        command = BoundCommand.for_function(name, function, self._failures)
        return handed_out(command.perform(None, [name]))

    async def wait(self, wait: Wait) -> None:
        """Return when something that a read has looked at has changed, or the copy is stale."""
        woken = asyncio.get_running_loop().create_future()
        self._waits[woken] = wait
        try:
            await woken
        finally:
            del self._waits[woken]
