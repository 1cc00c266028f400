"""The leader's job that takes a machine to its next version.

It rehearses the migration and writes a backup, so that nothing changes unless the migration is
likely to work and can be undone. The rehearsal also chooses between two ways to the switch:

- If the changes of `migrate` fit into one log entry, the machine goes on serving. Converted values
  are sent ahead, and `migrate` runs as part of the switch, like any write.
- Otherwise the machine is frozen, `migrate` runs in a child process, and its whole result is sent
  ahead. The switch then only exchanges the stores.

A release's machines may call each other, so they must switch together: `rendezvous.reach` waits
until the others have come as far as this one.

`Migration` computes the values. This module decides when, and gets them into the log.
"""

from collections.abc import Callable, Generator
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.catalog.problems import Problem
from pyraft_fast.machines._versions.jobs.frozen_leases import FrozenLeases
from pyraft_fast.machines._versions.jobs.job_context import DECLINED, JobContext, no_job
from pyraft_fast.machines._versions.jobs.recording import record
from pyraft_fast.machines._versions.jobs.rendezvous import MigrationPhase, Rendezvous
from pyraft_fast.machines._versions.migrating.export import export
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.conversion import TableConverter
from pyraft_fast.machines._versions.serving.lineage import Job
from pyraft_fast.machines._versions.serving.stores import size_of

PAGE_CPU_SECONDS: Final = 0.005  # after which we convert no more items for one step
PAGE_BYTES: Final = 128 * KIB  # of the new values in one step
PASSES_MAX: Final = 3  # over a table that is written faster than it is converted


class MigrationJob:
    """Migrates one machine, once for each call of `run`.

    `migrate_all` migrates all of the program's machines without the log, so only a child calls it.
    """

    def __init__(
        self, context: JobContext, rendezvous: Rendezvous, migrate_all: Callable[[], object]
    ) -> None:
        self._context = context
        self._lineage = context.lineage
        self._rendezvous = rendezvous
        self._migrate_all = migrate_all
        self.is_switching = False  # the switch is proposed, and we await its outcome

    def run(self, release: Release) -> Job:
        """Take the machine to the next version: rehearse, back up, compute and switch."""
        lineage = self._lineage
        migration = Migration(lineage, release, self._context.executor)
        # Two sizes decide the path. `is_small` says that the stored state is small enough to
        # convert at once. `fits_in_switch` concerns only `migrate`, which may touch few items of a
        # large state.
        is_small = migration.is_small
        fits_in_switch = yield from self._rehearse(release, is_small)
        yield from self._rendezvous.reach(MigrationPhase.REHEARSED)
        # A machine whose `migrate` needs our new version cannot rehearse by itself. It must not
        # fail after we have switched, so a child process tries the whole release first.
        if self._rendezvous.has_dependents():
            yield from self._context.in_child(release, self._migrate_all)

        backup = yield from self._context.back_up(f"v{release.version}", is_small)
        # The new class may rely on the versions that came with it, so its calls will wait for them.
        others = (other.lineage for other in self._rendezvous.others())
        needs = {other.name: other.newest.version for other in others if other.newest.version > 1}
        entry = CatalogEntry(**record(lineage, release), needs=needs, backup=backup)

        if fits_in_switch:
            yield from self._switch_while_serving(migration, entry, is_small)
        else:
            yield from self._switch_while_frozen(migration, entry)
        self._context.cluster.host.log_info(
            f"{lineage.name} has version {release.version} now; "
            f"the snapshot from before is {backup}"
        )

    def _rehearse(self, release: Release, is_small: bool) -> Generator[float, None, bool]:
        """Try the migration, and return whether the changes of `migrate` fit into one log entry."""
        self._context.show_progress(f"rehearsing version {release.version}")
        # A `Migration` remembers the values that it has converted, so the rehearsal gets its own.
        rehearse = Migration(self._lineage, release, self._context.executor).rehearse
        fits = DECLINED
        # If an earlier child has died, the same code could crash this node.
        if is_small and not self._lineage.entry.has(Problem.ENDED_EARLY):
            fits = self._supervised(rehearse)
        if fits is DECLINED:
            fits = yield from self._context.in_child(release, rehearse)

        # That rehearsal ends as soon as `migrate` turns out large. If the rest has failed before,
        # it must pass too, or each retry would freeze the machine in vain.
        if not fits and self._lineage.entry.has(Problem.FAILED):
            whole = Migration(self._lineage, release, self._context.executor)
            yield from self._context.in_child(release, whole.rehearse_large)
        return bool(fits)

    def _switch_while_serving(
        self, migration: Migration, entry: CatalogEntry, is_small: bool
    ) -> Job:
        """Send the converted items ahead. The write pipeline then runs `migrate` like a write."""
        with ExitStack() as stack:
            if not is_small:
                # Until `close`, each item that a command writes is queued for converting again.
                for converter in migration.conversions.values():
                    converter.follow()
                    stack.callback(converter.close)
            convert = no_job if is_small else partial(self._convert_ahead, migration)
            yield from convert()
            yield from self._rendezvous.reach(MigrationPhase.CONVERTED, convert)

            # Writes since the rehearsal may make our switch fail. We try it once more, to find that
            # out before the other machines switch. If that is declined, we go on regardless.
            if self._rendezvous.partners():
                self._supervised(partial(migration.try_switch, is_small))
            yield from self._rendezvous.reach(MigrationPhase.PREPARED, convert)

            yield from self._switch(
                migration, COMPUTED_STEP, *migration.switch_step(entry, is_small)
            )

    def _convert_ahead(self, migration: Migration) -> Job:
        """Send converted values until few are left. The switch takes along the rest."""
        context, converters = self._context, migration.conversions

        def count_left() -> int:
            return sum(converter.left for converter in converters.values())

        # Each item that is written must be converted again, so without a budget we might never end.
        budget = PASSES_MAX * count_left()
        while budget > 0 and count_left() > thresholds.switch_items_max:
            field = max(converters, key=lambda field: converters[field].left)
            context.show_progress(
                f"converting {field} ahead: {converters[field].left:,} items left"
            )
            page, taken = self._convert_page(converters[field])
            budget -= taken
            yield from context.submit("load", migration.release.tables[field].store_name, page)
            if not context.is_shared(migration.release):
                raise TryAgain

    def _convert_page(self, converter: TableConverter) -> tuple[list[Any], int]:
        """Return a flat list of (name, value, deadline), and the number of items taken for it."""
        page: list[Any] = []
        taken = size_bytes = 0
        stop_at = self._context.cpu_seconds() + PAGE_CPU_SECONDS
        while converter.left and size_bytes < PAGE_BYTES:
            if page and self._context.cpu_seconds() > stop_at:
                break
            name, stored = converter.take()
            taken += 1
            # The step "move" will replace only the values of items that still exist. So we need to
            # send neither a deadline, nor word of an item that was removed.
            if stored is not None:
                page += [name, stored, None]
                size_bytes += len(name) + size_of(stored)
        return page, taken

    def _switch_while_frozen(self, migration: Migration, entry: CatalogEntry) -> Job:
        """Stop the writes, run `migrate` in a child, and send all that it has changed ahead.

        The switch ends the freeze. If this job fails or is abandoned, the leader's driver ends it.
        """
        self._context.cluster.host.log_warn(
            f"{self._lineage.name} is read-only until its `migrate` has walked all items; a "
            "migration with @converts would keep it writable"
        )
        # Leases cannot be renewed while writes are refused, so we keep extending their deadlines.
        leases = FrozenLeases(
            migration.transition, self._context.cluster.loop.time, self._context.submit
        )
        yield from self._context.update_entry(is_frozen=True, problem="")
        yield from leases.extend_if_due()

        leases.note_fork()
        with closing(self._context.fork(partial(export, migration, PAGE_BYTES))) as child:
            yield from self._context.join(child, migration.release, leases.extend_if_due)
            for store_name, items in child.results():
                yield from leases.extend_if_due()
                leases.catch_up(store_name, items)  # adds the extensions since the fork
                yield from self._context.submit("load", store_name, items)

        # Phases are ordered, so this also releases the partners that wait for CONVERTED.
        yield from self._rendezvous.reach(MigrationPhase.PREPARED, leases.extend_if_due)
        command_changes: dict[str, Any] = {}  # part of the format, but used only in old logs
        yield from self._switch(migration, MIGRATE, "replace", entry.encode(), command_changes)

    def _switch(self, migration: Migration, command: str, action: str, *arguments: Any) -> Job:
        """Submit the step that changes the version. Raises TryAgain unless it has done so."""
        lineage, release = self._lineage, migration.release
        if not self._context.is_shared(release):
            raise TryAgain

        self.is_switching = True
        try:
            with lineage.switching(migration):
                yield from self._context.submit_as(command, action, *arguments)
        finally:
            self.is_switching = False
            self._context.cluster.switched()
        if lineage.entry.version != release.version:
            raise TryAgain

    def _supervised(self, function: Callable[[], Any]) -> Any:
        return self._context.supervised(function, [f"{self._lineage.name}.migrate"])
