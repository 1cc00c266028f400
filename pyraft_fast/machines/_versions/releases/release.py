"""One version of a machine on a node: its class, its instance, and the views of its stores.

A `Release` collects the facts about one class that the rest of this package needs: its description
for the catalog, the fields that its migration touches, and the fingerprint (`code`) by which nodes
tell whether they have the same class.
"""

import ast
import zlib
from collections.abc import Callable
from functools import cached_property
from typing import Any

from msgspec.inspect import DecimalType

from pyraft_fast._commands.fingerprint import (
    fingerprint,
    serialized,
    tree_of,
    unwrapped,
)
from pyraft_fast._commands.reach import logic_of
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.kinds import Kinds
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.repairs import repair_command
from pyraft_fast.machines._classes.shape import Shape, shape_of
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.class_changes.places import homes_in, places_in
from pyraft_fast.machines._values.codecs import Scalar
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.history import ConverterStep, Steps
from pyraft_fast.machines._versions.releases.description import Description
from pyraft_fast.machines._versions.schemas.labels import Labels
from pyraft_fast.machines._versions.schemas.schema import Schema


class Release:
    """One class of a machine, with its instance and its tables on this node.

    `former_shape(shape)` returns the legacy shape: the same class with the codecs of pyraft-fast
    0.8, which apply below level 9. It is unrelated to the catalog's `former`. `level11_shape` does
    the same for the state of 0.11, and returns its argument for most classes.
    """

    def __init__(
        self,
        machine: Machine,
        former_shape: Callable[[Shape], Shape],
        level11_shape: Callable[[Shape], Shape],
    ) -> None:
        self.machine = machine
        # The class as it is declared. `shape`, `current` and `tables` say the same, unless the
        # state is still stored in the way of release 0.11; see `follow_entry`.
        self.declared = Description(shape_of(type(machine)), is_legacy=False)
        self.shape, self.current = self.declared.shape, self.declared
        self.level11 = self.declared
        if (shape := level11_shape(self.shape)) is not self.shape:
            self.level11 = Description(shape, is_legacy=False)
        # Whether the catalog describes types as release 0.8 does. `Lineage` keeps this up to date.
        # It stays True at level 9 until the class is recorded anew, whereas `written_shape` follows
        # the level at once.
        self.has_legacy_entry = False
        self._former_shape = former_shape

        self.version = self.shape.version
        hidden = (*self.shape.timers.values(), repair_command(self.shape.kind))
        methods = (*self.shape.methods.values(), *hidden)
        self.methods = {method.name: method for method in methods}
        self.declared_tables: dict[str, StoredDict] = {
            name: vars(machine)[self.shape.attribute(name)] for name in self.shape.tables
        }
        self.public_commands = [
            name for name, method in self.shape.methods.items() if not method.is_internal
        ]
        self.tables = self.declared_tables
        self.kinds = Kinds(getattr(machine, "__raft_kind__", ""), sorted(self.shape.timers))

        self.has_migrate = self.shape.kind.migrate is not Machine.migrate
        self._migrate_version = _version_of_migrate(self.shape.kind)

        forms = self.shape.value_types
        # The fields of records that `drops` names, as in {"users[].phone": "users"}.
        self.dropped = {
            name + "[]" * (name in self.tables) + path: name
            for name, form in forms.items()
            for path in form.traits.dropped
        }
        converters = self.shape.converters
        # The machine's fields that the migration to this class converts, moves or deletes.
        self.migrated = {
            *converters,
            *(converter.source for converter in converters.values()),
            *self.shape.drops,
        }

    def follow_entry(self, has_exact_types: bool, is_legacy: bool) -> None:
        """Describe the state as the class declares it, or else as release 0.11 stores it."""
        self.has_legacy_entry = is_legacy
        current = self.declared if has_exact_types else self.level11
        if current is self.current:
            return
        self.current, self.shape = current, current.shape
        vars(self).pop("decimals", None)
        self.tables = {name: self.declared_tables[name] for name in self.shape.tables}
        self.machine._fields.whole_tables = self.declared_tables.keys() - self.tables.keys()

    @property
    def rules(self) -> MachineRules:
        return self.machine._work.current_rules()

    def program_code(self) -> list[Callable[..., object]]:
        """The class, and those of its functions that a node calls."""
        steps = [converter.function for converter in self.shape.converters.values()]
        commands = [method.function for method in self.methods.values()]
        return [self.shape.kind, *commands, *steps, self.shape.kind.migrate]

    # Its stores

    @property
    def views(self) -> list[StoreView]:
        return [self.machine._fields, *self.declared_tables.values()]

    @cached_property
    def decimals(self) -> list[tuple[str, Scalar]]:
        """The codecs of the stored Decimals, with their paths in `catalog.common_spelling`."""
        return [
            (catalog.common_spelling(field + "[]" * (field in self.tables) + path), codec)
            for field, form in self.shape.value_types.items()
            for path, codec, _ in places_in(form.codec)
            if isinstance(codec, Scalar) and codec.allows(DecimalType)
        ]

    def view_of(self, field: str) -> StoreView:
        return self.tables.get(field, self.machine._fields)

    def awaits_defaults(self) -> bool:
        """Whether reads must wait for a generated default. If so, we ask for it to be stored."""
        for field in self.with_generated:
            if self._lacks_generated(field):
                item = None if field in self.tables else field  # None stands for all items
                try:
                    # This raises if reads must wait. At earlier levels they need not, provided that
                    # the default's factory seems to give a constant.
                    self.view_of(field).refuse_incomplete(field, item)
                except TryAgain:
                    return True
        return False

    def _lacks_generated(self, field: str) -> bool:
        view = self.view_of(field)
        notes = noting()
        if not view.is_incomplete:  # the catalog says that all generated defaults are stored
            return False
        names = reversed(dict.keys(view.data)) if field in self.tables else [field]
        # Filling goes from first to last, so we find an incomplete item soonest from the end.
        for name in names:
            if (stored := get_untracked(view.data, name)) is not None:
                view.form_of(name).fetch(stored, notes)
            if notes.lacks_generated:
                return True
        return False

    # Its migration

    def runs_migrate(self, old_version: int) -> bool:
        """Whether `migrate` is due for a state of `old_version`.

        Version 3 may inherit the `migrate` of version 2, which must not run a second time.
        """
        return self.has_migrate and not 0 < self._migrate_version <= old_version

    @cached_property
    def steps(self) -> Steps:
        """The converters, `migrate` and `drops` of the class's own version."""
        converters = {
            field: ConverterStep(one.source, one.function.__name__, _body_checksum(one.function))
            for field, one in self.shape.converters.items()
        }
        runs_migrate = self.runs_migrate(self.version - 1)
        migrate = _body_checksum(self.shape.kind.migrate) if runs_migrate else None
        functions: dict[str, Any] = {
            field: one.function for field, one in self.shape.converters.items()
        }
        if runs_migrate:
            functions[""] = self.shape.kind.migrate
        logic = {name: logic_of(function, self.shape.kind) for name, function in functions.items()}
        return Steps(self.version, converters, migrate, sorted(self.shape.drops), logic=logic)

    def _migration_codes(self) -> list[int]:
        """The fingerprints of the converters and of `migrate`."""
        codes = [fingerprint(converter.function) for converter in self.shape.converters.values()]
        codes += [fingerprint(self.shape.kind.migrate)] if self.has_migrate else []
        return codes

    @cached_property
    def code(self) -> int:
        """A fingerprint of the schema, the migration's code, and the fields that it drops."""
        summary = self._migration_summary(self.declared.schema)
        return catalog.checksum([summary, self._migration_codes(), *sorted(self.dropped)])

    @property
    def interface(self) -> int:
        """A checksum of what the catalog's history records at this level, and `code` leaves out."""
        return self._interface if self.rules.records_options else self._level12_interface

    @cached_property
    def _interface(self) -> int:
        options, unique = self.declared.options, sorted(self.declared.unique.values())
        return catalog.checksum([self._level12_interface, options, unique, self.steps.logic])

    @cached_property
    def _level12_interface(self) -> int:
        declared = self.declared
        return catalog.checksum([declared.commands, declared.unannotated, declared.display])

    def _migration_summary(self, schema: Schema) -> str:
        """Return a text like "migrate shop 2 1a2b3c4d" that identifies the migration.

        Its format and checksum must not change. Old logs have it as the name of their steps, and it
        enters `code`, which nodes with different releases of pyraft-fast compare.
        """
        kind = self.shape.kind
        sources = {name: converter.source for name, converter in self.shape.converters.items()}
        migrates = self.runs_migrate(self.version - 1)
        checksum = catalog.checksum([schema, sources, self.shape.drops, migrates])
        return f"{MIGRATE} {kind.machine_name} {self.version} {checksum:08x}"

    # Its description

    @property
    def description(self) -> Description:
        """The description that can be compared with the catalog's entry."""
        return self.legacy if self.has_legacy_entry else self.current

    @property
    def schema(self) -> Schema:
        return self.description.schema

    @property
    def labels(self) -> dict[str, Labels]:
        return self.description.labels

    @property
    def with_defaults(self) -> list[str]:
        """The fields whose stored records may omit a field that has a default."""
        return self.description.with_defaults

    @property
    def with_generated(self) -> list[str]:
        """The fields whose stored records may omit a field that has a generated default."""
        return self.description.with_generated

    @property
    def secrets(self) -> list[str]:
        """The parameters and fields whose values `pyraft-fast log` must hide."""
        return self.current.secrets

    # Only for the levels below 9, and for catalog entries from then

    @cached_property
    def legacy(self) -> Description:
        """The class as release 0.8 describes it."""
        return Description(self._former_shape(self.level11.shape), is_legacy=True)

    @property
    def written_shape(self) -> Shape:
        """The class with the codecs that store its values at this level."""
        return self.shape if self.rules.has_own_codecs else self.legacy.shape

    @cached_property
    def legacy_checksum(self) -> int | None:
        """The checksum of the `legacy` description, to recognise a rollback across level 9.

        It is None if it equals the current one, or if a type is too large to describe in that way.
        """
        # Only a type with too many paths has homes (`_values.class_changes.places`). Once the entry
        # has a current description, a return to such a large class from below level 9 is not
        # recognised, and is checked like any new class.
        if any(homes_in(form.codec) for form in self.declared.shape.forms):
            return None
        return None if self.legacy.checksum == self.level11.checksum else self.legacy.checksum

    @cached_property
    def old_log_command(self) -> str:
        """The name of the log entries that ran this class's migration below level 5.

        It stays the same when the class is renamed or moved, but not when it loses a converter.
        """
        # The name must match the one in old logs, so it uses the legacy description at any level.
        return self._migration_summary(self.legacy.schema)


def _body_checksum(function: Callable[..., object]) -> int:
    """A checksum of a function's statements, or 0 if its source is unavailable.

    Unlike a fingerprint, it stays the same if the function is copied to a file with other classes.
    """
    trees: list[Any] = [*map(tree_of, unwrapped(function))]
    if not trees or None in trees:
        return 0
    bodies = (tree.body if isinstance(tree.body, list) else [tree.body] for tree in trees)
    text = " ".join(serialized(ast.Module(body)) for body in bodies)
    return zlib.crc32(text.encode(errors="surrogatepass")) or 1


def _version_of_migrate(machine_class: type[Machine]) -> int:
    """Return the version that a class's `migrate` was written for, which may be a base's.

    It is 0 for one from a mixin, or from version 1, to which nothing migrates. Such a `migrate`
    runs in every migration.
    """
    owner = next(vars(cls) for cls in machine_class.__mro__ if "migrate" in vars(cls))
    version: int = owner.get("machine_version", 0)
    is_same_machine = owner.get("machine_name") == machine_class.machine_name
    return version if is_same_machine and version > 1 else 0
