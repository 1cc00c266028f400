"""The log entries that change a machine's catalog entry, as every node applies them.

An entry is `[name, machine, serial, step, *arguments]`, and `step` is a method of `MigrationSteps`.
It takes effect only if the catalog entry still has that serial, so a step that is proposed twice,
or by two leaders, runs once.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast._commands.state.agreement import MACHINES, read_value
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast.errors import CommandError
from pyraft_fast.machines.state import TooManyItems, Work
from pyraft_fast.machines.versions.catalog import CatalogEntry, decode, entry_of, stored_version
from pyraft_fast.machines.versions.lineage import Lineage
from pyraft_fast.machines.versions.migration import ITEMS_MAX, Migration, swap
from pyraft_fast.machines.views import END

SPARE: Final = "@spare"  # ends the title of a store that holds a table's next or previous contents


def step_words(lineage: Lineage, name: str, step: str, *arguments: Any) -> list[Any]:
    """The entry for a machine's next step. `name` says which code a node needs for it."""
    return [name, lineage.name, lineage.entry.serial, step, *arguments]


def _description(entry: CatalogEntry) -> tuple[Any, ...]:
    return entry.version, entry.schema, entry.labels


class MigrationSteps:
    """Applies one entry. Each step returns the new catalog entry."""

    def __init__(self, work: Work, machine: str, lineages: dict[str, Lineage]) -> None:
        self._work = work
        self._databases = work.databases
        self._machine = machine
        self._lineages = lineages
        self._entry = entry_of(work.databases, machine)
        self._commands: dict[str, Any] | None = None  # their new meanings, after a switch

    def apply(self, serial: int, step: str, *arguments: Any) -> None:
        """Run a step, unless another one came first."""
        before, store = self._entry, self._work.store
        if serial != before.serial:
            return
        after: CatalogEntry = getattr(self, step)(*arguments).but(serial=serial + 1)
        store.outcome.add([after.version, after.converting])  # whether the step took effect
        self._databases.change(
            MACHINES, MIGRATE, lambda one: one.put(self._machine, after.encode())
        )
        lineage = self._lineages.get(self._machine)
        if lineage is not None:
            lineage.follow_catalog()
        if self._commands is not None:
            if lineage is not None:
                lineage.stop_views()
                store.tracker.touch(lineage.version_key)
            if self._work.feed is not None:
                self._work.feed.replaced()
            commands = {**store.agreement.commands}
            for name, meaning in self._commands.items():
                commands.pop(name, None)
                if meaning:
                    commands[name] = read_value(meaning)
            store.agree(store.agreement._replace(commands=commands, index=store.version))
        elif _description(before) != _description(after):
            store.agree(store.agreement)  # nodes compare their programs with it again

    def note(self, data: bytes) -> CatalogEntry:
        """Record a schema, a problem, or that the machine is frozen."""
        entry = decode(data).but(converting=self._entry.converting)  # cursors follow the items
        is_current = stored_version(self._databases, self._machine) in (0, entry.version)
        return entry if is_current else self._entry

    # Storing defaults; see `completion`

    def fill(self, title: str, items: list[Any]) -> CatalogEntry:
        """Replace values by their complete form, unless a command has written them since."""

        def put(store: Store) -> None:
            for name, old, new in zip(items[::3], items[1::3], items[2::3], strict=True):
                if store.data.get(name) == old:
                    store.data.keep(name, new)

        self._databases.change(title, MIGRATE, put)
        for view in self._work.views.get(title, ()):
            view.update(items[::3])
        return self._entry

    def filled(self, field: str, has_generated: bool) -> CatalogEntry:
        """Record that a field is complete. Readers of changes have yet to see generated values."""
        if has_generated and self._work.feed is not None:
            self._work.feed.replaced()
        return self._entry.but(complete=sorted({*self._entry.complete, field}))

    # Converting in place. These two need the class of the new version.

    def switch(
        self, data: bytes, commands: dict[str, Any], before: bytes, items_max: int, is_all: bool
    ) -> CatalogEntry:
        """Put the new version in charge. With `is_all`, convert its tables right away."""
        entry, lineage = decode(data), self._lineages[self._machine]
        migration = Migration(lineage, lineage.releases[entry.version], decode(before))
        if migration.source >= entry.version:
            return self._entry
        try:
            migration.run(items_max)
        except (CommandError, TooManyItems):  # the data changed; the next rehearsal will say how
            return self._entry
        for title in migration.dropped:
            swap(self._databases, title, title + SPARE)
        self._commands = commands
        converting = dict.fromkeys(migration.converting, 0)
        self._entry = entry.but(converting=converting, spare=migration.dropped)
        for name in migration.converting if is_all else ():
            self._entry = self.convert(name, END)
        return self._entry

    def convert(self, table: str, cursor: int) -> CatalogEntry:
        """Move the cursor of a conversion."""
        entry = self._entry
        if table not in entry.converting:
            return entry
        conversion = self._lineages[self._machine].releases[entry.version].tables[table].conversion
        try:
            conversion.advance(cursor)
        except CommandError:  # its text may differ between nodes, so the leader notes it
            return entry
        cursors = {**entry.converting, table: conversion.cursor}
        return entry.but(converting={name: at for name, at in cursors.items() if at < END})

    # Replacing the state by one that the leader has computed

    def load(self, title: str, items: list[Any]) -> CatalogEntry:
        """Add items to the next contents of a store.

        They come as one flat list, because a list for each would set off full garbage collections.
        """

        def put(store: Store) -> None:
            for name, stored, deadline in zip(items[::3], items[1::3], items[2::3], strict=True):
                store.load_thawed(name, stored, deadline)

        self._databases.change(title + SPARE, MIGRATE, put)
        return self._entry.but(spare=sorted({*self._entry.spare, title}))

    def replace(self, data: bytes, commands: dict[str, Any]) -> CatalogEntry:
        """Put the loaded contents and the new version in charge."""
        if not self._entry.is_frozen:  # another leader has called the migration off
            return self._entry
        for title in self._entry.spare:
            swap(self._databases, title, title + SPARE)
        self._commands = commands
        return decode(data).but(spare=self._entry.spare)

    def discard(self) -> CatalogEntry:
        """Delete some items of a spare store."""

        def delete(store: Store) -> bool:
            for _ in range(min(len(store.data), 4 * ITEMS_MAX)):
                store.clear_ttl(store.data.popitem()[0])
            if not store.data:
                store.flush()
            return not store.data

        spare = self._entry.spare
        is_empty = self._databases.change(spare[0] + SPARE, MIGRATE, delete)
        return self._entry.but(spare=spare[1:]) if is_empty else self._entry
