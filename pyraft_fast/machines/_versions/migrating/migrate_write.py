"""Runs a program's `migrate` as a write of the new class, while the stores hold the old state.

The new class needs to see the converted state, but nothing may change before the switch. So for the
length of the run, each converted table reads through its `TableConverter`, and a table that moves
to another field is swapped into that field's store. Afterwards we put everything back.

A table stops `migrate` by raising TooManyItems at a size limit, Misread for data of another type,
or MetUnknownFields to make it start over. The program could swallow these with a bare `except`. The
table therefore also saves the exception in `transaction.migrate_signal`, and we raise it again.

`run` takes the transaction through the same four steps as any write. Checks of the result read the
views' `changes`, so they must come after `settle`. Any check that may refuse the migration must
come before `commit`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._output.redaction import without_message
from pyraft_fast._store.computed import Interrupted
from pyraft_fast.errors import CommandError, TryAgain, text_of
from pyraft_fast.machines._classes.machine import NothingYet
from pyraft_fast.machines._classes.mistakes import check_finished, explain_missing_timers
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._state.attributes import bindings_of, refuse_rebound
from pyraft_fast.machines._state.containers import PausedTtlTable
from pyraft_fast.machines._state.migrate_signals import MetUnknownFields, Misread, TooManyItems
from pyraft_fast.machines._versions.migrating.converters import like_a_command
from pyraft_fast.machines._versions.planning.index_verdicts import check_migrated
from pyraft_fast.machines._versions.planning.plan import ReleasePlan
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.serving.conversion import Convert, TableConverter
from pyraft_fast.machines._versions.serving.stores import swap


class FieldConverter(NamedTuple):
    """How a field gets its new values."""

    source: str  # the field that has the old ones
    convert: Convert


class MigrateWrite:
    """The write of one migration, which can be run any number of times.

    `converters` covers all converted fields, and `conversions` the tables among them.
    """

    def __init__(
        self,
        plan: ReleasePlan,
        converters: dict[str, FieldConverter],
        conversions: dict[str, TableConverter],
    ) -> None:
        self._plan = plan
        self._transition = plan.transition
        self.release = plan.transition.release
        self._lineage = plan.transition.lineage
        self._transaction = self._lineage.transaction
        self._converters = converters
        self._conversions = conversions

    def run(self, items_max: int, is_alone: bool = False, may_pause: bool = True) -> None:
        """Convert the single values and run `migrate`. The caller must capture the changes.

        Raises TooManyItems if it loops over a table with more than `items_max` items, or changes
        more than three times as many in all. 0 sets no limit. With `is_alone`, it may change no
        other machine. Without `may_pause`, we trust the rehearsal's search for duplicates.
        """
        transaction, fields = self._transaction, self.release.machine._fields
        self._plan.check()
        with self._as_new_class(items_max):
            fields.assign(VERSION, self.release.version)
            singles = self._convert_single_values()
            if self._transition.runs_migrate:
                self._call_migrate()

            # `settle` skips a held value that equals the stored one, unless `assigned_names` marks
            # it as assigned. Suppose a converter turns [] into [1], and `migrate` empties that list
            # again. Without the mark, the converter's [1] would stay in `changes`, and be stored.
            fields.assigned_names.update(fields.held.keys() & singles)
            transaction.settle()
            self._check_size(items_max, is_alone)
            self._plan.check(has_migrated=True)
            if may_pause:
                check_migrated(self._transition)
            for name in self._transition.drops:  # tables are emptied when the switch is applied
                fields.remove(name)
            self._register_leases()
            transaction.commit()

    def _register_leases(self) -> None:
        """Let outages pause the deadlines that a `Leases` field takes over from the old version.

        After an outage, only registered tables get the lost time back. Setting a deadline registers
        a table, but inherited deadlines do not, so we add that to the captured changes.
        """
        captured = self._transaction.captured
        for table in self.release.tables.values():
            if isinstance(table, PausedTtlTable) and table.store.deadlines and captured is not None:
                table.capture_registration(captured)

    @contextmanager
    def _as_new_class(self, items_max: int) -> Iterator[None]:
        """Open a write in which the new class sees the converted state, and then put all back."""
        release, transaction = self.release, self._transaction
        views = release.views
        # These fields are stored with a type that does not fit, so `migrate` may replace them but
        # not read them. In `view.misread`, the store's name stands for all items of a table.
        misread = self._transition.misread_fields()
        bindings = bindings_of(release.machine)

        swap_renamed(self._transition)
        try:
            for name, converter in self._conversions.items():
                release.tables[name].conversion = converter
            for view in views:
                view.is_incomplete = False  # the conversions supply the generated defaults
            for name, mismatches in misread.items():
                view = release.view_of(name)
                view.misread[view.store_name if name in release.tables else name] = mismatches
            transaction.begin(f"{self._lineage.name}.migrate", True, False)
            transaction.begin_migrate(items_max)
            yield
        except Misread as error:
            raise CommandError(
                f"`migrate` would misread the stored data: {error}. Declare that field with its "
                "stored type, or give it a converter with @converts"
            ) from None
        finally:
            transaction.end()
            transaction.end_migrate()
            for view in views:
                view.misread.clear()
            swap_renamed(self._transition)
            self._lineage.follow_catalog()
            # Refuse a `migrate` that has set a field through the class or `__dict__`, which stores
            # nothing. A valid `self.users = {...}` also rebinds the attribute, but `end` has
            # restored that one by now.
            refuse_rebound(bindings, "`migrate`")

    def _convert_single_values(self) -> set[str]:
        """Convert the fields that are no tables, and return those that had a value."""
        fields = self.release.machine._fields
        values = {}
        for name, (source, convert) in self._converters.items():
            stored = fields.data.get(source)
            # `forms` has only the single values. One that was never assigned is not converted. If
            # it has a `@converts`, it reads as the new class's default after the switch.
            if name in fields.forms and stored is not None:
                values[name] = convert(source, stored)
                # A `@converts` may move the value to another field, so we remove its source. If the
                # field is the same, `update` below puts the new value in its place.
                if name in self._transition.converters:
                    fields.remove(source)
        fields.changes.update(values)
        return set(values)

    def _call_migrate(self) -> None:
        """Call `migrate`, and raise again any exception that should have stopped it."""
        transaction = self._transaction
        migrate = like_a_command(transaction.decimals, self.release.machine.migrate)
        forms = self.release.shape.value_types.values()
        with reporting_errors(any(form.traits.has_secrets for form in forms)):
            try:
                check_finished(migrate(self._transition.old_version))
            finally:
                if transaction.migrate_signal is not None:
                    raise transaction.migrate_signal
            # A table raises TryAgain if a stored value does not fit its type, as with an enum
            # member of a release that was rolled back. It saves that error in `pending_exception`.
            # If `migrate` has caught the error, it has gone on without the item, and must fail.
            if isinstance(transaction.pending_exception, TryAgain):
                raise transaction.pending_exception

    def _check_size(self, items_max: int, is_alone: bool) -> None:
        """Raise TooManyItems for too many changes, or CommandError if they break `is_alone`."""
        used_views = self._transaction.write_sets
        # The factor leaves room for several changes per item. A move to another table makes two.
        if 0 < 3 * items_max < sum(len(view.changes) for view in used_views):
            raise TooManyItems

        # Other machines take writes while a large `migrate` runs, which its result would undo.
        our_machine = self.release.machine._fields.machine_key
        if is_alone and any(
            (view.changes or view.deadlines) and view.machine_key != our_machine
            for view in used_views
        ):
            raise CommandError(
                f"`migrate` cannot walk more than {thresholds.migrated_items_max:,} items and "
                "change other machines; keep the dict, and move its items with a write that "
                "takes a few hundred at a time"
            )


def swap_renamed(transition: Transition) -> None:
    """Move renamed tables to their new stores, or back again.

    A class is refused if two converters name the same field, as source or as target. So there is no
    chain like a -> b, b -> c: the swaps are disjoint, and a second call undoes them. Indexes would
    not match the swapped contents, so we stop them. They are rebuilt when they are next needed.
    """
    transition.lineage.stop_indexes()
    for first, other in transition.swaps:
        swap(transition.lineage.transaction.databases, first, other)


@contextmanager
def reporting_errors(has_secrets: bool = False) -> Iterator[None]:
    """Turn the program's own errors in `migrate` into a CommandError.

    A lack of memory, a time limit and the three exceptions from tables pass, for callers to handle.
    """
    try:
        yield
    except MemoryError, Interrupted, TooManyItems, Misread, MetUnknownFields:
        raise
    except NothingYet:
        raise CommandError("`migrate` cannot wait: take out its `self.wait`") from None
    except BaseException as error:  # SystemExit too
        if has_secrets and not isinstance(error, TryAgain):  # `problems` reads that one's text
            raise CommandError(f"`migrate` raised {without_message(error)}") from None
        explain_missing_timers(error)
        raise CommandError(f"`migrate` raised {type(error).__name__}: {text_of(error)}") from error
