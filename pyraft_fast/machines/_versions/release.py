"""One version of a machine on a node, and what its class means for the stored data.

A `Release` answers two kinds of questions. Can this class use the data that a catalog entry
describes (`losses`, `timer_losses`, `misread_calls`)? And does another node have the same class
(`code`, `types`)? The `Lineage` and the driver act on the answers.

Types are compared by two helpers. `Evolution` allows wider types and removed fields, and collects
its `losses` and the `removed` paths. The stricter `schema.losses` allows no removal. Three more
compare labels, and each returns losses:

- `relabelings`: a name stands for other data, as when PAID goes from 1 to 2.
- `reuses`: a new enum member has the number of a *withdrawn* one, which a rollback has taken away
  although stored values may still hold it.
- `replacements`: a record in a command's arguments has lost one field and gained another.

The parameter `stored` is the catalog entry. Like a description, it has `calls`, the labels of each
command's arguments, and `texts`, which is True for each path that is declared as a plain `str`. A
class's `machine_version` is 0 if it states none, which means version 1.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.state.kinds import Kinds
from pyraft_fast._commands.state.timer_holds import TIMER_FIELDS
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import ConfigError, TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Method, Shape, shape_of
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import StoreView
from pyraft_fast.machines._values.places import homes_in
from pyraft_fast.machines._values.value_type import noting
from pyraft_fast.machines._versions import catalog
from pyraft_fast.machines._versions.description import Description
from pyraft_fast.machines._versions.evolution import Evolution
from pyraft_fast.machines._versions.schema import (
    Labels,
    Schema,
    Type,
    describe,
    differences,
    losses,
    positions_in,
    record_fields,
    relabelings,
    replacements,
    reuses,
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
    # For the same version, a class that is named directly wins over one from further back.
    classes.update((cls.machine_version or 1, cls) for cls in (*kind.machine_earlier, kind))

    # A base class that `earlier` skips joins the chain if its converters are needed.
    for base in kind.__mro__[1:]:
        if min(classes) < getattr(base, "machine_version", 0) < version and _relies_on(kind, base):
            classes.setdefault(base.machine_version, base)  # type: ignore[attr-defined]
    return dict(sorted(classes.items()))


def _relies_on(kind: type[Machine], base: Any) -> bool:
    """Whether a class inherits fields that only the converters of its base class bring up to date.

    With `class V3(V2, earlier=[V1])`, V1's euros would otherwise be read as V2's cents. A class
    with its own `migrate` gets the stored version as an argument, and is trusted to handle it.
    """
    if base.machine_name != kind.machine_name or "migrate" in vars(kind):
        return False
    shape = shape_of(kind)
    return bool(shape_of(base).steps.keys() - {*shape.steps, *shape.drops})


class Release:
    """One class of a machine, with its instance and its tables on this node.

    `former_shape` gives a shape the codecs of pyraft-fast 0.8, which apply below level 9.
    """

    def __init__(self, machine: Machine, former_shape: Callable[[Shape], Shape]) -> None:
        self.machine = machine
        self.shape = shape_of(type(machine))
        self.current = Description(self.shape, is_former=False)
        # Whether the catalog describes types as release 0.8 does. `Lineage` keeps this up to date.
        # It stays True at level 9 until the class is recorded anew, whereas `written_shape` follows
        # the level at once.
        self.has_former_entry = False
        self._former_shape = former_shape

        self.version = self.shape.version
        methods = (*self.shape.methods.values(), *self.shape.timers.values())
        self.methods = {method.name: method for method in methods}
        self.tables: dict[str, StoredDict] = {
            name: vars(machine)[self.shape.attribute(name)] for name in self.shape.tables
        }
        # For the catalog: the ready-made class that it derives from, and its fields of timers.
        self.kinds = Kinds(getattr(machine, "__raft_kind__", ""), sorted(self.shape.timers))

        self.has_migrate = self.shape.kind.migrate is not Machine.migrate
        # The version that `migrate` was written for. It is 0 for a *general* one, which runs in
        # every migration. That is one from a mixin, or from version 1, to which nothing migrates.
        owner = next(vars(cls) for cls in self.shape.kind.__mro__ if "migrate" in vars(cls))
        stated = owner.get("machine_version", 0)
        is_own = owner.get("machine_name") == machine.machine_name and stated > 1
        self._migrate_version: int = stated if is_own else 0

        forms = self.shape.value_forms
        # The fields of records that `drops` names, as in {"users[].phone": "users"}.
        self.dropped = {
            name + "[]" * (name in self.tables) + path: name
            for name, form in forms.items()
            for path in form.traits.dropped
        }
        steps = self.shape.steps
        # The machine's fields that the migration to this class converts, moves or deletes.
        self.migrated = {*steps, *(step.source for step in steps.values()), *self.shape.drops}

    def part_of(self, field: str) -> StoreView:
        """The view of the store that holds a field."""
        return self.tables.get(field, self.machine._fields)

    def awaits_defaults(self) -> bool:
        """Whether reads must wait for a generated default. If so, we ask for it to be stored."""
        for field in self.with_generated:
            if self._lacks_generated(field):
                try:
                    # This asks for the default to be stored, and raises if reads must wait for it.
                    # None stands for all items of a table.
                    self.part_of(field).refuse_incomplete(
                        field, None if field in self.tables else field
                    )
                except TryAgain:
                    return True
        return False

    def _lacks_generated(self, field: str) -> bool:
        view = self.part_of(field)
        notes = noting()
        # `Lineage` clears this flag once the catalog says that all generated defaults are stored.
        if not view.is_incomplete:
            return False
        names = reversed(dict.keys(view.data)) if field in self.tables else [field]
        # Filling goes from first to last, so we find an incomplete item soonest from the end.
        for name in names:
            if (stored := get_untracked(view.data, name)) is not None:
                view.form_of(name).fetch(stored, notes)
            if notes.lacks_generated:
                return True
        return False

    def recorded_generated(self, stored: catalog.CatalogEntry) -> set[str]:
        """Return the fields whose generated defaults can be stored even during a rollout.

        Suppose `Order.id` is the only generated default in `orders`. Then `orders` qualifies if its
        recorded type already has an `id`; we compare names, not whole paths. A class is recorded
        only once all nodes have it, so they have all agreed on that `id`, even if their classes
        differ now. A field is left out if this class drops a path in it, and waits for the full
        pass in `completion`.
        """
        recorded = set()
        candidates = set(self.with_generated) - set(self.dropped.values())
        for name in stored.schema.keys() & candidates:
            known = {path.rpartition(".")[2] for path in record_fields("", stored.schema[name])}
            records = self.description.shape.value_forms[name].traits.records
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
    def former(self) -> Description:
        """The class as release 0.8 describes it."""
        return Description(self._former_shape(self.shape), is_former=True)

    @property
    def description(self) -> Description:
        """The description that can be compared with the catalog's entry."""
        return self.former if self.has_former_entry else self.current

    @property
    def written_shape(self) -> Shape:
        """The class with the codecs that store its values at this level."""
        return (
            self.shape if self.machine._work.current_rules().has_own_codecs else self.former.shape
        )

    @property
    def schema(self) -> Schema:
        """The types that this class stores."""
        return self.description.schema

    @property
    def labels(self) -> dict[str, Labels]:
        """The stored values of enum members and the stored names of attributes, by field."""
        return self.description.labels

    @property
    def with_defaults(self) -> list[str]:
        """The fields whose values may lack a default."""
        return self.description.with_defaults

    @property
    def with_generated(self) -> list[str]:
        """The fields whose values may lack a generated default."""
        return self.description.with_generated

    @property
    def secrets(self) -> list[str]:
        """The parameters and fields whose values `pyraft-fast log` must hide."""
        return self.current.secrets

    @cached_property
    def former_checksum(self) -> int | None:
        """The checksum of the `former` description, to recognise a rollback across level 9.

        It is None if it equals the current one, or if a type is too large to describe in that way.
        """
        # `homes_in` is empty unless a type has too many paths to write them all out.
        if any(homes_in(form.codec) for form in self.shape.forms):
            return None
        return None if self.former.checksum == self.current.checksum else self.former.checksum

    def parsed_texts(self, field: str, stored: catalog.CatalogEntry) -> list[str]:
        """Return a loss for each stored `str` that this class would rewrite, as `HttpUrl` does."""
        start = field + "[]" * (field in self.tables)
        before = stored.texts.get(field, {})
        return [
            f"{start}{path} is stored as str, but declared as a type that may change its text"
            for path, is_plain in self.description.texts.get(field, {}).items()
            if before.get(path) and not is_plain
        ]

    def losses(self, field: str, stored: catalog.CatalogEntry, may_grow: bool = True) -> list[str]:
        """Return why this class cannot use a field as the catalog describes it; empty if it can.

        We compare the types first, and then what their values stand for. Without `may_grow`, even a
        wider type or a new field with a default is a loss. Only old logs need that, for a class
        that states its version: nodes then took equal versions to mean equal types.
        """
        rules = self.machine._work.current_rules()
        # Old logs, in which `computes_writes` is False, get the stricter `schema.losses`. That
        # needs a recorded type, so a field without one always goes to `Evolution`, which checks it
        # against the data of removed fields.
        if field not in stored.schema or (may_grow and rules.computes_writes):
            evolution = self.evolution(field, stored)
            problems = [*evolution.losses]
            # `Evolution` allows removed fields, but the catalog can record them only from level 6.
            if not problems and not rules.keeps_removed_fields:
                problems = [
                    f"{path} is stored, but no longer declared, which needs RAFT.UPGRADE first"
                    for path in evolution.removed
                ]
        else:
            problems = losses(field, stored.schema[field], self.schema.get(field), may_grow)

        own = self.labels.get(field, {})
        # The types may fit although an enum member has another value, a string would be rewritten,
        # or the number of a rolled-back member is used again. We report the first kind we find.
        problems = problems or relabelings(field, stored.labels.get(field, {}), own)
        problems = problems or self.parsed_texts(field, stored)
        return problems or reuses(field, stored.withdrawn_from(field), own)

    def misread_calls(self, stored: catalog.CatalogEntry) -> list[str]:
        """The enum members that callers of the stored class send by another number."""
        problems = []
        for name in sorted(stored.calls.keys() & self.description.calls.keys()):
            # Keep the labels that are integers, like PAID's "2". This leaves out others, such as
            # the positions of parameters, which `timer_losses` checks.
            old = {
                path: {
                    member: value for member, value in names.items() if value.lstrip("-").isdigit()
                }
                for path, names in stored.calls[name].items()
            }
            # If the command does not serve the stored version, its old callers are refused, and
            # cannot be misread. One example for each command is enough.
            if self.shape.methods[name].serves(stored.version):
                problems += relabelings(name, old, self.description.calls[name], "sent")[:1]
        return problems

    def timer_losses(self, command: str, stored: catalog.CatalogEntry) -> list[str]:
        """Why this class would misread the arguments of the timers that wait for a write."""
        old = stored.calls.get(command, {})
        new = self.description.calls.get(command, {})
        where = f"a timer for {command}"
        problems = relabelings(where, old, new)
        # The catalog files the withdrawn members of a write's arguments under a key like "ship()".
        problems += reuses(where, stored.withdrawn.get(f"{command}()", {}), new)
        if self.version != stored.version:
            # A record that has lost one field and gained another may have gone from euros to cents.
            # Within a version, the timers' table checks for such a rename when it reads the
            # arguments.
            problems += replacements(where, old, new)
        return problems

    def evolution(self, field: str, stored: catalog.CatalogEntry) -> Evolution:
        """How this class has changed a field that an entry describes, or has removed."""
        form = self.shape.value_forms.get(field)
        old = stored.schema.get(field)
        new = self.schema
        # A removed field may have been renamed to another field of the machine. For a field that
        # remains, the `Stored(name=...)` annotations that matter are those inside its records.
        stated = self.shape.stated if form is None else form.traits.stated
        evolution = Evolution(stored.removed, stated, self.dropped)

        if old is None:  # the field is new, or returns after a removal
            # This adds a loss if data left under that name do not fit the new type.
            evolution.bring_back(field, new[field])
        elif field in new:
            evolution.compare_field(field, old, new[field])
        elif self.version != stored.version:  # a migration must convert or drop it
            evolution.losses += differences(field, old, None)
        else:
            # The field is removed within a version. `remove` adds a loss if one of the new fields
            # (`came`) looks like it under another name. Only timers can take over from timers. The
            # "" is the path of the machine itself, and the last argument counts the removed fields.
            heirs = self.shape.timers if is_timers(old) else new
            came = {name: new[name] for name in heirs if name not in stored.schema}
            evolution.remove("", field, old, came, len(stored.schema.keys() - new))
            # Timers in a removed field would never fire, so that is a loss too. A rollback may
            # still leave them behind, since `Lineage` does not check the types of a class that
            # returns.
            if is_timers(old) and not evolution.losses:
                evolution.losses += differences(field, old, None)
        return evolution

    @cached_property
    def step_name(self) -> str:
        """The name of the log entries that ran this class's migration below level 5.

        It stays the same when the class is renamed or moved, but not when it loses a converter.
        """
        # The name must match the one in old logs, so it uses the former description at any level.
        return self._step_name(self.former.schema)

    def _step_name(self, schema: Schema) -> str:
        kind = self.shape.kind
        sources = {name: step.source for name, step in self.shape.steps.items()}
        migrates = self.runs_migrate(self.version - 1)
        outline = catalog.checksum([schema, sources, self.shape.drops, migrates])
        return f"{MIGRATE} {kind.machine_name} {self.version} {outline:08x}"

    @cached_property
    def migration_codes(self) -> list[int]:
        """The fingerprints of the converters and of `migrate`."""
        codes = [fingerprint(step.function) for step in self.shape.steps.values()]
        codes += [fingerprint(self.shape.kind.migrate)] if self.has_migrate else []
        return codes

    @cached_property
    def code(self) -> int:
        """A fingerprint of the schema, the migration's code, and the fields that it drops."""
        outline = self._step_name(self.current.schema)
        return catalog.checksum([outline, self.migration_codes, *sorted(self.dropped)])

    @cached_property
    def types(self) -> dict[str, Any]:
        """For each command, the types that a node must know to lose no part of a value.

        Their checksum travels with a batch, and shows whether its sender has the same types.
        """
        return {
            name: [
                self.current.schema,
                self.current.labels,
                method.since,
                # The number of required arguments.
                method.least,
                describe(method.answer.codec),
                [describe(form.codec) for form in method.forms],
                # The rest can change a call's meaning while its types stay the same: renamed
                # fields, the order of parameters, and the order of a union's alternatives.
                *filter(None, [form.traits.stated for form in (*method.forms, method.answer)]),
                *_confusable(method),
                *filter(None, map(positions_in, (*method.forms, method.answer))),
            ]
            for name, method in self.methods.items()
        }


def _confusable(method: Method) -> list[str]:
    """The parameters that could change places without changing the types, as in `pay(by, to)`."""
    types = [describe(parameter.form.codec) for parameter in method.parameters]
    pairs = zip(method.parameters, types, strict=True)
    return [parameter.name for parameter, described in pairs if types.count(described) > 1]


def is_timers(described: Type) -> bool:
    """Whether a stored field holds timers, judged by the fields of its records."""
    return {*TIMER_FIELDS} <= {path.rpartition(".")[2] for path in record_fields("", described)}
