"""Computes the state of a machine's next version, and stores nothing.

A migration that failed halfway would leave a state that neither class can read. So
`migrate` runs as a write whose changes are only captured. It runs several times, in this order, but
takes effect at most once:

1. `rehearse` drops the changes, and tells whether they fit into one log entry.
2. If they do, the leader proposes `switch_step`. The write pipeline then calls `compute_switch`,
   and logs its changes. If other machines switch too, `try_switch` comes first.
3. Otherwise `export` calls `compute_large` in a child process, and cuts the changes into pages.

Size limits
-----------
The node pauses while it computes the switch, so that work is limited. With `migrated_items_max` at
its usual 2,000:

- A machine of up to 2,000 items and 1 MiB *is small*. Its switch carries all converted values.
- In the rehearsal, `migrate` may loop over tables of up to 2,000 items, and change 6,000 items in
  all. Beyond that it is *large*, and the leader runs it in a child process (`compute_large`).
- The real switch allows twice as much, and has no limit for a small machine.
"""

from contextlib import suppress
from functools import partial
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._output.development import is_program_outdated
from pyraft_fast._store.computed import Executor
from pyraft_fast._store.results import StoreChange
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._state.migrate_signals import MetUnknownFields, TooManyItems
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, stores_of
from pyraft_fast.machines._versions.migrating.converters import checked_converter, converted
from pyraft_fast.machines._versions.migrating.migrate_write import FieldConverter, MigrateWrite
from pyraft_fast.machines._versions.planning.plan import ReleasePlan
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.completion import completed_item
from pyraft_fast.machines._versions.serving.conversion import Convert, TableConverter
from pyraft_fast.machines._versions.serving.lineage import Lineage
from pyraft_fast.machines._versions.serving.stores import size_of

SMALL_BYTES_MAX: Final = MIB


class Migration:
    """One attempt to get from the stored version to `release`.

    Mistakes in the program raise CommandError. MemoryError and Interrupted pass unchanged, and some
    methods also raise TooManyItems or TryAgain.
    """

    def __init__(self, lineage: Lineage, release: Release, executor: Executor) -> None:
        self._lineage = lineage
        self._transaction = lineage.transaction
        self._executor = executor
        self.release = release
        self.plan = ReleasePlan(lineage, release)
        self.transition = self.plan.transition

        self._converters = {
            name: FieldConverter(converter.source, self._converter_of(name))
            for name, converter in self.transition.converters.items()
        }
        if self.transition.runs_migrate:
            self._converters |= self._default_fillers()
        self.conversions = {
            name: TableConverter(release.tables[name], convert, self.transition.store_name(source))
            for name, (source, convert) in sorted(self._converters.items())
            if name in release.tables
        }
        self._write = MigrateWrite(self.plan, self._converters, self.conversions)

    def _default_fillers(self) -> dict[str, FieldConverter]:
        """Return converters that add the missing generated defaults to the unconverted fields.

        Suppose the new class adds `id: UUID = field(default_factory=uuid4)` to a record. If
        `migrate` copies an id to another table, the record must end up with that same id.
        """
        fillers = {}
        for name in self.transition.kept_fields():
            view = self.release.view_of(name)
            if name in self.release.with_generated and view.is_incomplete:
                fillers[name] = FieldConverter(
                    name, partial(completed_item, view, only_generated=True)
                )
        return fillers

    def _converter_of(self, field: str) -> Convert:
        """Return a function that decodes an item, calls its `@converts`, and encodes the result."""
        converter = checked_converter(self.plan, field)
        view = self.release.view_of(field)
        # This name serves only for error messages.
        store_name = (
            self.transition.store_name(converter.source)
            if field in self.release.tables
            else view.store_name
        )
        form = view.form_of(field)

        def convert(name: str, stored: Any) -> Any:
            # `writer_of` gives the encoding that all nodes can read at the cluster's level. The
            # level may rise during a long conversion, so we look it up for each item.
            writer = self._transaction.current_rules().writer_of(form)
            return converted(converter, writer, stored, store_name, name)

        return convert

    @property
    def is_small(self) -> bool:
        """Whether the old state is small enough to convert in the switch's own log entry.

        We do not measure the new state, which the program's code may make larger.
        """
        tables = [
            store.data for store in stores_of(self._transaction.databases, self._lineage.name)
        ]
        if sum(map(len, tables)) > thresholds.migrated_items_max:
            return False
        return sum(size_of(item) for data in tables for _, item in data.pairs()) <= SMALL_BYTES_MAX

    # The stages of a migration

    def rehearse(self) -> bool:
        """Run all converters and `migrate`, and drop the results.

        Returns False as soon as `migrate` turns out too large for one log entry.
        """
        self.plan.check()
        # The write converts only those items of a table that `migrate` fetches. We try all of them
        # here, so that a converter which fails on any item fails the rehearsal.
        for name in self.conversions:
            source, convert = self._converters[name]
            table = self._transaction.databases.enter(self.transition.store_name(source))
            for key, stored in table.data.pairs():
                convert(key, stored)
        try:
            self._executor.capture(partial(self._write.run, thresholds.migrated_items_max))
        except TooManyItems:
            return False
        return True

    def rehearse_large(self) -> None:
        """Run a `migrate` of any size to its end, and drop the results."""
        self.compute_large()

    def compute_switch(self, is_small: bool) -> dict[str, Any]:
        """Compute the switch, as a write in the leader's pipeline.

        Returns the converted values that were not sent ahead, by store. For a small machine,
        those are all.
        """
        # Convert the items that were not sent ahead, or were written since, into `values`.
        for converter in self.conversions.values():
            converter.begin_switch()
        # Writes may have added items since the rehearsal. We double its limit, so that a table that
        # has grown from 1,990 to 2,010 items does not make the switch fail.
        self._write.run(0 if is_small else 2 * thresholds.migrated_items_max, may_pause=is_small)
        # The tool `pyraft-fast dev` reloads a program when its source is edited. The developer may
        # have stopped at a breakpoint in `migrate` and fixed it. The result of the old code must
        # not be logged then, or the fixed migration would never run.
        if is_program_outdated():
            raise TryAgain("the program is about to be reloaded")
        return {
            self.transition.store_name(name): table.values
            for name, table in self.conversions.items()
        }

    def try_switch(self, is_small: bool) -> None:
        """Rehearse `compute_switch`. Raises TryAgain if the state has outgrown one log entry."""
        try:
            self._executor.capture(partial(self.compute_switch, is_small))
        except TooManyItems:
            # The job starts over, and its next rehearsal finds that `migrate` is large.
            raise TryAgain from None

    def compute_large(self) -> list[StoreChange]:
        """The changes of a `migrate` of any size. Its machine must take no writes meanwhile.

        A new record can inherit the unknown fields of the item that it replaces, but a fetched one
        must not. To tell the two apart, a write keeps all fetched records alive (`keeps_fetched`).
        For a million records, that takes half as much memory again. Most machines have no unknown
        fields, so we first try without the flag, and start over if a table raises MetUnknownFields.
        """
        compute = partial(self._write.run, 0, is_alone=True)
        self._transaction.keeps_fetched = False
        try:
            with suppress(MetUnknownFields):
                return self._executor.capture(compute)
        finally:
            self._transaction.keeps_fetched = True
        return self._executor.capture(compute)

    def switch_step(self, entry: CatalogEntry, is_small: bool) -> list[Any]:
        """Return the action and the arguments of the step that makes the switch.

        The arguments are the new catalog entry, the pairs of stores to swap for renamed tables, and
        whether to move all converted values into place at once.
        """
        entry = entry.but(
            converting=dict.fromkeys(self.conversions, 0),  # none of their values is in place yet
            is_computed=True,
            spare=self.transition.dropped_stores,  # their items move there, to be freed later
        )
        return ["switched", entry.encode(), self.transition.swaps, is_small]
