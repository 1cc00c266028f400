"""The classes that a program has for one machine, and which of them may touch its state.

`class Seats(Machine, version=2, earlier=[v1.Seats])` gives a node two classes. If one means euros
and the other cents, only the one with the state's version may run commands. A `Lineage` knows which
that is, from the machine's catalog entry.

`follow_catalog` runs whenever that entry has changed. The node calls `examine` before it announces
its classes, and again when the recorded class changes. `refusal` then tells whether this program
can run a command at all.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.rules import QUIET_MIGRATIONS
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.machines._classes.field_migrations import FieldMigration
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.problems import Problem
from pyraft_fast.machines._versions.comparing.compatibility import field_losses
from pyraft_fast.machines._versions.comparing.evidence import Evidence
from pyraft_fast.machines._versions.comparing.verdicts import Conflict
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.losses import Loss
from pyraft_fast.machines._versions.schemas.schema import TABLE, Schema
from pyraft_fast.machines._versions.serving.view_setup import block_retyped_fields, set_up_views

# The machines that a node adds by itself, while it needs them.
INTERNAL_MACHINES: Final = ("leader-tasks",)

type Job = Generator[float]  # yields the seconds that it wants to wait


class PreparedSwitch(Protocol):
    """A `Migration` whose switch the leader has proposed."""

    def compute_switch(self, is_small: bool) -> dict[str, Any]:
        """Run `migrate`, and return the converted values that were not sent ahead."""


class Program(Protocol):
    """The `Registry` of all machines, which documents these."""

    lineages: dict[str, Lineage]
    is_copy: bool

    def awaited_by(self, lineage: Lineage) -> str: ...
    def conflict_of(self, lineage: Lineage, release: Release) -> Conflict: ...
    def abandoned(self) -> list[str]: ...


class Lineage:
    """All versions of one machine on one node."""

    def __init__(
        self,
        transaction: MachineTransaction,
        machines: list[Machine],
        program: Program,
        old_logs: OldLogs,
    ) -> None:
        self.transaction = transaction
        self.old_logs = old_logs
        releases = (
            Release(machine, old_logs.former_shape, old_logs.level11_shape) for machine in machines
        )
        self.releases = {release.version: release for release in releases}
        self.newest = self.releases[max(self.releases)]
        self.name = self.newest.machine.machine_name
        self.version_key = ("version", self.name)  # wakes callers who wait for a migration
        self.conflict = ""  # why this program cannot use the state; see `examine`
        self.conflict_details = ""  # the same for operators, who may see keys and values
        self._was_empty = False  # whether the machine had no state when `conflict` was set
        self.program = program
        self.evidence = Evidence()
        self._catalog = transaction.databases.enter(MACHINES).data
        self._single_values = transaction.databases.enter(self.name).data
        self.awaited = partial(program.awaited_by, self)

        self.migration: PreparedSwitch | None = None  # see `switching`
        # The last step that took effect, with its arguments. The leader's job checks that it is the
        # one that it has proposed.
        self.last_step: list[Any] = []

        self._entry_bytes: bytes | None = None
        self._entry = catalog.CatalogEntry()
        # The rules under which the catalog was last followed. A snapshot sets its level after its
        # data, so they may change while the entry does not.
        self._followed_rules: MachineRules | None = None
        # The answers of `recording.is_recorded` for the present entry.
        self.recorded: dict[tuple[Release, MachineRules], bool] = {}
        self.follow_catalog()

    # The state

    @property
    def entry(self) -> catalog.CatalogEntry:
        if self._catalog.get(self.name) is not self._entry_bytes:
            self.follow_catalog()
        return self._entry

    @contextmanager
    def switching(self, migration: PreparedSwitch) -> Iterator[None]:
        """Offer `migration` to `Registry.compute_switch`, while the leader submits the switch."""
        self.migration = migration
        try:
            yield
        finally:
            self.migration = None

    def step_applied(self, action: str, arguments: Iterable[Any]) -> None:
        """A step has changed this machine's entry in the catalog."""
        self.last_step = [action, *arguments]
        self.follow_catalog()

    def follow_catalog(self) -> None:
        """Set up the defaults and conversions that the catalog names, and end all others."""
        self._entry_bytes = self._catalog.get(self.name)
        self._followed_rules = self.transaction.current_rules()
        self.recorded.clear()
        before = self._entry
        entry = self._entry = catalog.decode(self._entry_bytes)
        if entry.recorded_class != before.recorded_class:
            self.evidence.clear()
        # A class must describe itself in the same way as the entry. Without one, the level decides.
        # `has_own_codecs` is False for the legacy description, which applies below level 9.
        is_current = entry.has_own_codecs if entry.schema else self._followed_rules.has_own_codecs
        has_exact_types = self._followed_rules.has_exact_types and (
            entry.has_exact_types if entry.schema else not self._has_whole_table()
        )

        for release in self.releases.values():
            release.follow_entry(has_exact_types, is_legacy=not is_current)
            set_up_views(release, entry)
            if release.version == entry.version and not entry.is_computed:
                self._resume_old_conversions(release)

    def follow_level(self) -> None:
        """Follow the catalog again if the level has changed."""
        if self._followed_rules is not self.transaction.current_rules():
            self.follow_catalog()

    def _has_whole_table(self) -> bool:
        """Whether a write below level 12 has stored an aliased dict as one value."""
        shapes = (release.declared.shape for release in self.releases.values())
        aliased = (name for shape in shapes for name in shape.tables.keys() & shape.former_fields)
        return any(get_untracked(self._single_values, name) is not None for name in aliased)

    def stop_indexes(self) -> None:
        """Stop the indexes of all classes, because the tables' contents are being replaced.

        A stopped index is empty and ignores writes. `start_indexes` or its next query rebuilds it.
        """
        for release in self.releases.values():
            for table in release.tables.values():
                for index in table.watchers:
                    index.stop()

    def start_indexes(self) -> None:
        """Build the indexes of the class that is in charge."""
        release = self.releases.get(self.entry.version)
        if release and not self.conflict:
            for table in release.tables.values():
                for index in table.watchers:
                    # All versions of a table share one list of indexes.
                    if index.table is table:
                        index.start()

    @property
    def version(self) -> int:
        """The version of the state; 0 if there is no state yet."""
        stated = self.entry.version or self._single_values.get(VERSION)
        # Data without a stated version are from a class that declares none, which means version 1.
        if (
            stated
            or self._single_values
            or any(table.data for table in self.newest.tables.values())
        ):
            return stated or 1
        # This also searches the tables that the newest class does not declare.
        return catalog.stored_version(self.transaction.databases, self.name)

    @property
    def active(self) -> int:
        """The version whose commands run now: that of the state, or the newest if there is none."""
        # The first two cases only spare commands the search for data that `version` may need.
        if self._entry.version and get_untracked(self._catalog, self.name) is self._entry_bytes:
            return self._entry.version
        if self.newest.version == 1:
            return self.entry.version or self._single_values.get(VERSION) or 1
        return self.version or self.newest.version

    @property
    def next(self) -> Release | None:
        """The class that the next migration leads to."""
        version = self.version
        # `releases` is in ascending order, so this is the lowest version above the stored one.
        return next(
            (release for release in self.releases.values() if 0 < version < release.version), None
        )

    @property
    def schema(self) -> Schema:
        """The types that the state was stored with, as far as they are known."""
        release = self.releases.get(self.version)
        return self.entry.schema or (release.schema if release else {})

    def entry_for(self, release: Release) -> catalog.CatalogEntry:
        """The entry with which to compare a class.

        Its schema includes the stored fields without an annotation, except those that have none in
        that class either. For a migration, it also has the fields that are no longer declared.
        """
        entry, version = self.entry, self.version
        if version and entry.version != release.version:
            stored = self.releases.get(version)
            known = entry.labels or (stored.labels if stored else {})
            entry = entry.but(version=version, schema=self.schema, labels=known)
            entry = entry.but(schema=entry.schema_with_removed)
        if entry.history is None:
            return entry
        unannotated = entry.history.unannotated.items()
        schema = entry.schema | {
            name: old for name, old in unannotated if name in self._single_values
        }
        own = release.shape.implicit
        return entry.but(
            schema={name: old for name, old in schema.items() if name not in own},
            removed={path: old for path, old in entry.removed.items() if path not in own},
        )

    def holds(self, field: str, schema: Schema) -> bool:
        """Whether anything is stored for a field of the schema."""
        if TABLE in schema[field]:
            return bool(self.transaction.databases.enter(f"{self.name}.{field}").data)
        return field in self._single_values

    def examine(self) -> None:
        """Compare the program with the state, and set `conflict`."""
        self.follow_level()
        version = self.version
        self._was_empty = not version
        release = self.releases.get(version or self.newest.version)
        if release is None:
            self.conflict = self.conflict_details = self._unknown_version_text(version)
        else:
            self.conflict, self.conflict_details = self.program.conflict_of(self, release)
            block_retyped_fields(release, self.entry)

    @property
    def is_refused(self) -> bool:
        """Whether `conflict` still holds. If all state has gone since, nothing can be misread."""
        return bool(self.conflict and (self._was_empty or self.version))

    def losses(self, release: Release, field: str, entry: catalog.CatalogEntry) -> list[Loss]:
        """Why a class of the stored version cannot read a field's data, if it has any."""
        matters = field not in entry.schema or self.holds(field, entry.schema)
        return field_losses(release, field, entry) if matters else []

    def _unknown_version_text(self, version: int) -> str:
        known = ", ".join(map(str, self.releases))
        return f"{self.name} has version {version}; this program knows {known}"

    # Commands

    def refusal(self, name: str, version: int = 0) -> RaftException | None:
        """Return why this node cannot run a command now, or None if it can.

        A caller's `version` is refused here only if it is behind. `admission` has the full check.
        """
        active = self.active
        if self.is_refused:
            return TryAgain(f"'{name}' was not executed: {self.conflict}")
        if active not in self.releases:
            return TryAgain(f"'{name}' was not executed: {self._unknown_version_text(active)}")
        if name not in self.releases[active].methods:
            having = [
                release.version for release in self.releases.values() if name in release.methods
            ]
            # The command belongs to at least one of our classes. We report the newest of them.
            return self.mismatch(name, having[-1], active)
        return self.mismatch(name, version, active) if 0 < version < active else None

    def waiting_commands(self) -> list[str]:
        """The newest class's commands that the class in charge lacks, or means differently."""
        if self.next is None:
            return []
        active, methods = self.releases.get(self.active), self.newest.shape.methods
        served = () if active is None or self.is_refused else active.shape.methods
        return [
            name
            for name in self.newest.public_commands
            if name not in served or not methods[name].serves(self.active)
        ]

    def mismatch(self, name: str, wanted: int, active: int) -> RaftException:
        """Return the error for a call that belongs to another version than the state.

        It is TryAgain if the coming migration will let the call run, and otherwise a CommandError.
        """
        text = f"'{name}' of version {wanted} was not executed: {self.name} has version {active}"
        # A caller that is ahead of the state can wait for the migration. One that is behind has
        # reason to wait only if a newer class is coming whose `since` covers its version again.
        newest = self.newest.methods.get(name) if active < self.newest.version else None
        if wanted < active and not (newest and newest.serves(wanted)):
            return CommandError(f"{text}; upgrade the caller")
        reason = self.entry.problem or "it is migrated once all nodes have the new version"
        # The error of a converter may quote any item, also one that this caller must not see.
        if self.entry.has(Problem.FAILED) and entry_allows(QUIET_MIGRATIONS):
            reason = "its migration failed, and `pyraft-fast status` says why"
        return TryAgain(f"{text}; {reason}")

    def stamp(self, release: Release) -> bool:
        """Set the hidden field VERSION if the machine has no entry. Returns whether it changed.

        A new machine takes writes before the leader has recorded it. Without this field, the data
        of a class with `version=3` would be taken for version 1. The assignment is part of the
        running command, and `stored_or_default` gives the value without that command's changes.
        """
        fields = release.machine._fields
        # This is 0 for a class that states no version. Its data count as version 1 anyway.
        version = release.machine.machine_version
        if not version or self.entry.version or fields.stored_or_default(VERSION) == version:
            return False
        fields.assign(VERSION, version)
        return True

    # Only for old logs

    def _resume_old_conversions(self, release: Release) -> None:
        for name, cursor in self._entry.converting.items():
            if name in release.tables and name in release.shape.converters:
                converter = release.shape.converters[name]
                self.old_logs.resume_conversion(release.tables[name], converter, cursor)


class OldLogs(Protocol):
    """The code in `_legacy` for levels at which every node ran migrations by itself."""

    def level_of(self, shape: Shape) -> int:
        """The level that the features of a class need."""

    def former_codes(self, shape: Shape, method: Method) -> list[tuple[int, int]]:
        """The fingerprints that other versions of Python may have given a write."""

    def former_shape(self, shape: Shape) -> Shape:
        """A class with the codecs that it has below level 9."""

    def level11_shape(self, shape: Shape) -> Shape:
        """A class with the fields that it has below level 12."""

    def apply_step(
        self, transaction: MachineTransaction, lineages: dict[str, Lineage], words: list[Any]
    ) -> None:
        """Apply a step of such a migration."""

    def resume_conversion(
        self, table: StoredDict, converter: FieldMigration, cursor: int, /
    ) -> None:
        """Give a table the conversion that such a migration has left unfinished."""

    def finish_conversion(
        self,
        lineage: Lineage,
        release: Release | None,
        is_shared: Callable[[Release], bool],
        submit: Callable[..., Job],
    ) -> Job | None:
        """The leader's job for that conversion, if it has one."""

    def last_conversion_step(self, lineage: Lineage) -> list[Any]:
        """The entry that ends it at once. Raises CommandError."""
