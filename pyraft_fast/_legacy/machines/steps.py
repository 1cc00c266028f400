"""The steps of a migration that run the program's code on every node."""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._legacy import rules
from pyraft_fast._legacy.machines.conversion import conversion_of
from pyraft_fast._legacy.machines.migration import replay_switch
from pyraft_fast._store.kinds import SPARE
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.migrate_signals import TooManyItems
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, decode
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.conversion import END
from pyraft_fast.machines._versions.serving.lineage import Job, Lineage
from pyraft_fast.machines._versions.serving.steps import MigrationSteps, step_words
from pyraft_fast.machines._versions.serving.stores import swap

CURSOR_ITEMS: Final = 256  # per entry
POLL_SECONDS: Final = 0.005


def finish_conversion(
    lineage: Lineage,
    release: Release | None,
    is_shared: Callable[[Release], bool],
    submit: Callable[..., Job],
) -> Job | None:
    """The leader's job for a conversion in progress, which must end before the level can rise.

    None if there is no such conversion, or no `release` that all nodes share.
    """

    def convert(release: Release, name: str) -> Job:
        while name in lineage.entry.converting and is_shared(release):
            conversion = conversion_of(release.tables[name])
            if not conversion.prepare():
                cursor = conversion.next_cursor(CURSOR_ITEMS)
                yield from submit(release.old_log_command, "convert", name, cursor)
            yield POLL_SECONDS

    converting = lineage.entry.converting
    return convert(release, min(converting)) if release and converting else None


def last_conversion_step(lineage: Lineage) -> list[Any]:
    """The entry that ends the conversion of one table at once. Raises CommandError."""
    release, table = lineage.releases[lineage.entry.version], min(lineage.entry.converting)
    conversion_of(release.tables[table]).values(END)
    return step_words(lineage, release.old_log_command, "convert", table, END)


def apply_step(
    transaction: MachineTransaction, lineages: dict[str, Lineage], words: list[Any]
) -> None:
    """Apply a step below level 5. Without a catalog it has no effect."""
    if transaction.store.level >= rules.MACHINE_CATALOG:
        EarlierSteps(transaction, words[1], lineages).apply(*words[2:])


class EarlierSteps(MigrationSteps):
    """Both steps need the class of the new version."""

    def switch(
        self, data: bytes, commands: dict[str, Any], before: bytes, items_max: int, is_all: bool
    ) -> CatalogEntry:
        """Put the new version in charge. With `is_all`, convert its tables right away."""
        entry, lineage = decode(data), self._lineages[self._machine]
        release = lineage.releases[entry.version]
        transition = Transition(lineage, release, decode(before))
        if transition.old_version >= entry.version:
            return self._entry
        try:
            replay_switch(transition, items_max)
        except CommandError, TooManyItems:  # the data changed; the next rehearsal will say how
            return self._entry
        for store_name in transition.dropped_stores:
            swap(self._databases, store_name, store_name + SPARE)
        self._has_switched = True
        self._command_changes = commands
        converting = dict.fromkeys(sorted(transition.converters.keys() & release.tables.keys()), 0)
        self._entry = entry.but(converting=converting, spare=transition.dropped_stores)
        for name in converting if is_all else ():
            self._entry = self.convert(name, END)
        return self._entry

    def convert(self, table: str, cursor: int) -> CatalogEntry:
        """Move the cursor of a conversion."""
        entry = self._entry
        if table not in entry.converting:
            return entry
        release = self._lineages[self._machine].releases[entry.version]
        conversion = conversion_of(release.tables[table])
        try:
            conversion.advance(cursor)
        except CommandError:  # its text may differ between nodes, so the leader notes it
            return entry
        cursors = {**entry.converting, table: conversion.cursor}
        return entry.but(converting={name: at for name, at in cursors.items() if at < END})
