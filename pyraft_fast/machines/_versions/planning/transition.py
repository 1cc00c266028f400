"""The facts about a class that takes over a stored state, on which its plan and migration rest."""

from functools import cached_property

from pyraft_fast.machines._state.migrate_signals import Mismatch
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.catalog.history import Steps
from pyraft_fast.machines._versions.comparing.carry_over import is_rollback
from pyraft_fast.machines._versions.comparing.compatibility import field_losses
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import TABLE
from pyraft_fast.machines._versions.serving.lineage import Lineage


class Transition:
    """The way from the state that `old_entry` describes to `release`.

    A class keeps its converters, `drops` and `migrate` after they have run. They count here only
    if the state has an earlier version.
    """

    def __init__(self, lineage: Lineage, release: Release, old_entry: CatalogEntry) -> None:
        self.lineage = lineage
        self.release = release
        self.old_entry = old_entry
        self.old_version = lineage.version
        self.is_migration = 0 < self.old_version < release.version
        # False for a report on a copy of the data, which no caller, timer or other node reaches.
        self.will_serve = self.is_migration or not lineage.program.is_copy
        # By the field that gets their result.
        self.converters = release.shape.converters if self.is_migration else {}
        self.drops = release.shape.drops if self.is_migration else ()
        self.migrated = release.migrated if self.is_migration else set()
        self.runs_migrate = self.is_migration and release.runs_migrate(self.old_version)

        # The names of the stores to empty, and the pairs to swap for tables that change fields.
        self.dropped_stores = [self.store_name(name) for name in self.drops]
        self.swaps = [
            [self.store_name(name), self.store_name(converter.source)]
            for name, converter in sorted(self.converters.items())
            if name in release.tables and converter.source != name
        ]

    @cached_property
    def is_rollback(self) -> bool:
        return not self.is_migration and is_rollback(self.release, self.old_entry)

    @cached_property
    def past(self) -> list[Steps]:
        """The migrations that the data have been through, oldest first.

        If the catalog does not know one, we rely on the program's class of that version.
        """
        history = self.old_entry.history
        known = [one.steps for one in self.lineage.releases.values() if not one.steps.is_empty]
        by_version = {
            one.version: one for one in (*known, *(history.migrations if history else ()))
        }
        return [by_version[at] for at in sorted(by_version) if 1 < at <= self.old_version]

    def accepts(self, line: str, release: Release | None = None) -> bool:
        """Whether a class, by default the new one, says that it means a difference.

        A rollback need not, since it was written before that difference.
        """
        history, kind = self.old_entry.history, (release or self.release).shape.kind
        return line in kind.machine_accepts or (history is not None and line in history.undoings)

    def may_be_running(self, release: Release) -> bool:
        """Whether an entry from before level 13 fits a class, which must then go on serving."""
        entry = self.lineage.entry
        if entry.has_options or entry.version not in (0, release.version):
            return False
        has_commands = entry.history is None or entry.history.commands == release.current.commands
        return has_commands and entry.schema in ({}, release.schema)

    @cached_property
    def converted_classes(self) -> dict[type, str]:
        """The record classes whose values a converter changes, with the name of its field.

        That is the outermost class of each field. `converters` adds the inner ones as it sees them
        change. In an empty field it sees nothing, so there all classes count.
        """
        found: dict[type, str] = {}
        for name, converter in self.converters.items():
            classes = self.release.shape.value_types[name].classes
            is_empty = not (self.has_data(converter.source) or self.has_data(name))
            found |= dict.fromkeys(classes if is_empty else classes[:1], name)
        return found

    def store_name(self, field: str) -> str:
        return f"{self.lineage.name}.{field}"

    def holds(self, field: str) -> bool:
        """Whether anything is stored for a field of the old version."""
        schema = self.old_entry.schema_with_removed
        return field in schema and self.lineage.holds(field, schema)

    def has_data(self, field: str) -> bool:
        """Whether anything is stored under a field's name, even if the catalog lacks it."""
        databases = self.lineage.transaction.databases
        is_single_value = field in databases.enter(self.lineage.name).data
        store_name = self.store_name(field)
        return is_single_value or (
            store_name in databases and bool(databases.enter(store_name).data)
        )

    def kept_fields(self) -> list[str]:
        """The fields that the new class takes over as they are."""
        names = sorted(self.old_entry.schema.keys() - self.migrated)
        return [name for name in names if not field_losses(self.release, name, self.old_entry)]

    def misread_fields(self) -> dict[str, list[Mismatch]]:
        """The fields that the new class declares with a type that does not fit, with the reasons.

        `migrate` may clear or replace those, but must not read them. That includes dropped fields,
        which it often reads in order to fill others.
        """
        converted = {
            *self.converters,
            *(converter.source for converter in self.converters.values()),
        }
        names = filter(self.holds, sorted(self.release.schema.keys() - converted))
        return {
            name: [Mismatch(str(loss), loss.is_in_keys_of(name)) for loss in losses]
            for name in names
            if (losses := field_losses(self.release, name, self.old_entry))
        }

    # What `migrate` has done. These look at its write, which must be open and settled.

    def written_names(self, field: str) -> set[str]:
        """The items of a field that `migrate` has set, removed or edited in place."""
        view = self.release.view_of(field)
        names = {*view.assigned_names, *view.changes}
        return names if field in self.release.tables else names & {field}

    def is_rewritten(self, field: str) -> bool:
        """Whether `migrate` has written every unexpired value of a field."""
        table, written = self.release.tables.get(field), self.written_names(field)
        return field in written if table is None else written.issuperset(table.store.live_keys())

    def is_replaced(self, field: str) -> bool:
        """Whether `migrate` has assigned or removed every unexpired value of a stored field."""
        if TABLE not in self.old_entry.schema[field]:
            return is_assigned(self.release.machine._fields, field)
        # If the new class has no such table, `migrate` cannot have reached its items.
        table = self.release.tables.get(field)
        return table is not None and all(is_assigned(table, key) for key in table.store.live_keys())


def is_assigned(view: StoreView, name: str) -> bool:
    """Whether the open write has assigned or removed an item.

    Being in `changes` is not enough. An item that was only fetched (it is `held`) gets there too if
    the new type encodes it differently.
    """
    return name in view.assigned_names or (name in view.changes and name not in view.held)
