"""One version of a machine on a node, and what its class means for the stored data."""

from __future__ import annotations

from functools import cached_property
from typing import Any

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.state.timer_holds import TIMER_FIELDS
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import ConfigError, TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Method, shape_of
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import StoreView
from pyraft_fast.machines._values.traits import holds_secret
from pyraft_fast.machines._values.value_type import noting
from pyraft_fast.machines._versions import catalog
from pyraft_fast.machines._versions.evolution import Evolution
from pyraft_fast.machines._versions.first_defaults import constant_defaults
from pyraft_fast.machines._versions.schema import (
    Labels,
    Schema,
    Type,
    describe,
    differences,
    labels,
    labels_of,
    losses,
    record_fields,
    relabelings,
    replacements,
    reuses,
    schema_of,
    texts_in,
)


def classes_of(kind: type[Machine]) -> dict[int, type[Machine]]:
    """A class, its earlier classes and theirs, by version. Raises ConfigError."""
    version = kind.machine_version or 1
    classes = {}
    for earlier in kind.machine_earlier:
        if getattr(earlier, "machine_name", None) != kind.machine_name:
            raise ConfigError(
                f"{kind.__name__}: its earlier class {earlier!r} must be a machine of the same "
                f"name; give it name={kind.machine_name!r}"
            )
        if (earlier.machine_version or 1) >= version:
            raise ConfigError(f"{kind.__name__} needs a higher version than {earlier.__name__}")
        classes.update(classes_of(earlier))
    classes.update((cls.machine_version or 1, cls) for cls in (*kind.machine_earlier, kind))
    for base in kind.__mro__[1:]:
        if min(classes) < getattr(base, "machine_version", 0) < version and _relies_on(kind, base):
            classes.setdefault(base.machine_version, base)  # type: ignore[attr-defined]
    return dict(sorted(classes.items()))


def _relies_on(kind: type[Machine], base: Any) -> bool:
    """Whether a class inherits fields that only the converters of its base class bring up to date.

    With `class V3(V2, earlier=[V1])`, V1's euros would otherwise be read as V2's cents.
    """
    if base.machine_name != kind.machine_name or "migrate" in vars(kind):
        return False
    shape = shape_of(kind)
    return bool(shape_of(base).steps.keys() - {*shape.steps, *shape.drops})


class Release:
    """One version of a machine on one node."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.shape = shape_of(type(machine))
        self.version = self.shape.version
        methods = (*self.shape.methods.values(), *self.shape.timers.values())
        self.methods = {method.name: method for method in methods}
        self.tables: dict[str, StoredDict] = {
            name: vars(machine)[self.shape.attribute(name)] for name in self.shape.tables
        }
        self.has_migrate = self.shape.kind.migrate is not Machine.migrate
        # The version that `migrate` was written for; 0 if it comes from a general base class.
        owner = next(vars(cls) for cls in self.shape.kind.__mro__ if "migrate" in vars(cls))
        stated = owner.get("machine_version", 0)
        is_own = owner.get("machine_name") == machine.machine_name and stated > 1
        self._migrate_version: int = stated if is_own else 0
        forms = self.shape.value_forms
        self.dropped = {  # paths, with their fields
            name + "[]" * (name in self.tables) + path: name
            for name, form in forms.items()
            for path in form.traits.dropped
        }
        steps = self.shape.steps
        self.migrated = {*steps, *(step.source for step in steps.values()), *self.shape.drops}
        # The fields whose values may lack a default, and those where it is a generated one.
        self.with_defaults = [name for name, form in forms.items() if form.traits.has_defaults]
        self.with_generated = [name for name, form in forms.items() if form.has_generated]

    def part_of(self, field: str) -> StoreView:
        """The store that holds a field."""
        return self.tables.get(field, self.machine._fields)

    def awaits_defaults(self) -> bool:
        """Whether a value lacks a generated default. If so, the node has the defaults stored."""
        for field in self.with_generated:
            if self._lacks_generated(field):
                try:
                    self.part_of(field).refuse_incomplete(
                        field, None if field in self.tables else field
                    )
                except TryAgain:
                    return True
        return False

    def _lacks_generated(self, field: str) -> bool:
        view = self.part_of(field)
        notes = noting()
        if not view.is_incomplete:
            return False
        names = reversed(dict.keys(view.data)) if field in self.tables else [field]
        for name in names:  # the last ones are filled last
            if (stored := get_untracked(view.data, name)) is not None:
                view.form_of(name).fetch(stored, notes)
            if notes.lacks_generated:
                return True
        return False

    def recorded_generated(self, stored: catalog.CatalogEntry) -> set[str]:
        """The fields with generated defaults that all nodes have had, and with nothing to drop."""
        recorded = set()
        for name in stored.schema.keys() & {*self.with_generated} - {*self.dropped.values()}:
            known = {path.rpartition(".")[2] for path in record_fields("", stored.schema[name])}
            records = self.shape.value_forms[name].traits.records
            slots = (slot for record in records for slot, _ in record.fields if slot.is_generated)
            if {slot.stored_name for slot in slots} <= known:
                recorded.add(name)
        return recorded

    def runs_migrate(self, source: int) -> bool:
        """Whether `migrate` is due for a state of version `source`.

        Version 3 may inherit the `migrate` of version 2, which must not run a second time.
        """
        return self.has_migrate and not 0 < self._migrate_version <= source

    @property
    def repeats_migrate(self) -> bool:
        """Whether it runs a general `migrate` that an earlier version has run too."""
        kind = self.shape.kind
        before = [cls.migrate for cls in kind.machine_earlier if cls.machine_version > 1]
        return self.has_migrate and not self._migrate_version and kind.migrate in before

    @cached_property
    def schema(self) -> Schema:
        """The types that this class stores."""
        return schema_of(self.shape)

    @cached_property
    def labels(self) -> dict[str, Labels]:
        """The stored values of enum members and the stored names of attributes, by field."""
        return labels_of(self.shape)

    @cached_property
    def defaults(self) -> dict[str, dict[str, bytes]]:
        """The constant defaults of its records, by field and path."""
        forms = self.shape.value_forms
        return {name: constant_defaults(forms[name]) for name in self.with_defaults}

    @cached_property
    def texts(self) -> dict[str, dict[str, bool]]:
        """See `CatalogEntry.texts`."""
        return {name: texts_in(form.codec) for name, form in self.shape.value_forms.items()}

    def parsed_texts(self, field: str, stored: catalog.CatalogEntry) -> list[str]:
        """The texts that were stored as they came, and that this class would parse."""
        start = field + "[]" * (field in self.tables)
        before = stored.texts.get(field, {})
        return [
            f"{start}{path} is stored as str, but declared as a type that may change its text"
            for path, is_plain in self.texts.get(field, {}).items()
            if before.get(path) and not is_plain
        ]

    @cached_property
    def calls(self) -> dict[str, Labels]:
        """The positions and labels of the parameters of commands with enums, or for timers."""
        calls: dict[str, Labels] = {}
        for name, method in self.shape.methods.items():
            if method.numbers or (method.is_write and self.shape.timers):
                places = {
                    parameter.name: f"argument {at}"
                    for at, parameter in enumerate(method.parameters, 1)
                }
                calls[name] = {"": places}
                for at, form in enumerate(method.forms, 1):
                    calls[name] |= labels(form.codec, f": argument {at}", is_argument=True)
        return calls

    @cached_property
    def secrets(self) -> list[str]:
        """The parameters of writes, and the fields inside them, that hold a secret."""
        secrets = set()
        for method in (method for method in self.shape.methods.values() if method.is_write):
            for at, form in enumerate(method.forms, 1):
                if holds_secret(form.codec):
                    secrets.add(f"{method.name} {at}")
                for record in form.traits.records:
                    for field, inner in record.fields:
                        if holds_secret(inner):
                            secrets |= {field.name, field.stored_name}
        return sorted(secrets)

    def losses(self, field: str, stored: catalog.CatalogEntry, may_grow: bool = True) -> list[str]:
        """Why this class cannot use a field that was stored as an entry describes it."""
        rules = self.machine._work.current_rules()
        if field not in stored.schema or (may_grow and rules.computes_writes):
            evolution = self.evolution(field, stored)
            problems = [*evolution.losses]
            if not problems and not rules.keeps_removed_fields:
                problems = [
                    f"{path} is stored, but no longer declared, which needs RAFT.UPGRADE first"
                    for path in evolution.removed
                ]
        else:
            problems = losses(field, stored.schema[field], self.schema.get(field), may_grow)
        own = self.labels.get(field, {})
        problems = problems or relabelings(field, stored.labels.get(field, {}), own)
        problems = problems or self.parsed_texts(field, stored)
        return problems or reuses(field, stored.withdrawn_from(field), own)

    def misread_calls(self, stored: catalog.CatalogEntry) -> list[str]:
        """The enum members that callers of the stored class send by another number."""
        problems = []
        for name in sorted(stored.calls.keys() & self.calls.keys()):
            old = {
                path: {member: value for member, value in names.items() if value.isdigit()}
                for path, names in stored.calls[name].items()
            }
            if self.shape.methods[name].serves(stored.version):
                problems += relabelings(name, old, self.calls[name], "sent")[:1]
        return problems

    def timer_losses(self, command: str, stored: catalog.CatalogEntry) -> list[str]:
        """Why this class would misread the arguments of the timers that wait for a write."""
        old = stored.calls.get(command, {})
        new = self.calls.get(command, {})
        where = f"a timer for {command}"
        problems = relabelings(where, old, new)
        problems += reuses(where, stored.withdrawn.get(f"{command}()", {}), new)
        return (
            problems if self.version == stored.version else problems + replacements(where, old, new)
        )

    def evolution(self, field: str, stored: catalog.CatalogEntry) -> Evolution:
        """How this class has changed a field that an entry describes, or has removed."""
        form = self.shape.value_forms.get(field)
        old = stored.schema.get(field)
        new = self.schema
        stated = self.shape.stated if form is None else form.traits.stated
        evolution = Evolution(stored.removed, stated, self.dropped)
        if old is None:
            evolution.bring_back(field, new[field])
        elif field in new:
            evolution.compare_field(field, old, new[field])
        elif self.version != stored.version:
            evolution.losses += differences(field, old, None)
        else:
            heirs = self.shape.timers if is_timers(old) else new
            came = {name: new[name] for name in heirs if name not in stored.schema}
            evolution.remove("", field, old, came, len(stored.schema.keys() - new))
            if is_timers(old) and not evolution.losses:  # only a rollback may leave timers behind
                evolution.losses += differences(field, old, None)
        return evolution

    @cached_property
    def step_name(self) -> str:
        """The name of the log entries that run this class's migration.

        It stays the same when the class is renamed or moved, but not when it loses a converter.
        """
        kind = self.shape.kind
        sources = {name: step.source for name, step in self.shape.steps.items()}
        migrates = self.runs_migrate(self.version - 1)
        outline = catalog.checksum([self.schema, sources, self.shape.drops, migrates])
        return f"{MIGRATE} {kind.machine_name} {self.version} {outline:08x}"

    @cached_property
    def migration_codes(self) -> list[int]:
        """The fingerprints of the converters and of `migrate`."""
        codes = [fingerprint(step.function) for step in self.shape.steps.values()]
        codes += [fingerprint(self.shape.kind.migrate)] if self.has_migrate else []
        return codes

    @cached_property
    def code(self) -> int:
        """A fingerprint of the schema and the migration's code."""
        return catalog.checksum([self.step_name, self.migration_codes])

    @cached_property
    def types(self) -> dict[str, Any]:
        """For each write, the types that a node must know to lose no part of a value."""
        return {
            name: [
                self.schema,
                self.labels,
                method.since,
                method.least,
                describe(method.answer.codec),
                [describe(form.codec) for form in method.forms],
                *filter(None, [form.traits.stated for form in (*method.forms, method.answer)]),
                *_confusable(method),
            ]
            for name, method in self.methods.items()
        }


def _confusable(method: Method) -> list[str]:
    """The parameters that could change places without changing the types, as in `pay(by, to)`."""
    types = [describe(parameter.form.codec) for parameter in method.parameters]
    pairs = zip(method.parameters, types, strict=True)
    return [parameter.name for parameter, described in pairs if types.count(described) > 1]


def is_timers(described: Type) -> bool:
    """Whether a stored field is one of timers."""
    return {*TIMER_FIELDS} <= {path.rpartition(".")[2] for path in record_fields("", described)}
