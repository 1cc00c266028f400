"""Works out what a migration will do to each field, and checks that it can read the stored data.

Stored bytes do not say what they mean: 100 may be euros or cents, and 2 may be PAID or HELD. The
catalog has their types, and only the chain of classes has their units. So these checks compare the
new class with both, before any of its code runs. Each refusal says how to fix the program.

`Migration` makes a `Plan`, and calls `check` before each run of `migrate`. Only `check_not_skipped`
comes after that run.
"""

from __future__ import annotations

from pyraft_fast._commands.state.timer_holds import hold_name, holds_of
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.converts import unclaimed_fields
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._versions.advice import with_remedy
from pyraft_fast.machines._versions.catalog import CatalogEntry, stores_of
from pyraft_fast.machines._versions.compatibility import field_losses
from pyraft_fast.machines._versions.evolution import key_losses
from pyraft_fast.machines._versions.labels import labels, relabelings, reuses
from pyraft_fast.machines._versions.lineage import Lineage
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import TABLE, record_fields, stored_type
from pyraft_fast.machines._versions.strict_comparison import strict_losses


class Plan:
    """The way from the state that `old_entry` describes to `release`."""

    def __init__(self, lineage: Lineage, release: Release, old_entry: CatalogEntry) -> None:
        self.lineage = lineage
        self.release = release
        self.old_entry = old_entry
        self.old_version = lineage.version
        self.converters = release.shape.converters  # by the field that gets their result
        self.drops = release.shape.drops
        self.runs_migrate = release.runs_migrate(self.old_version)

        # The names of the stores to empty, and the pairs to swap for tables that change fields.
        self.dropped_stores = [self.store_name(name) for name in self.drops]
        self.swaps = [
            [self.store_name(name), self.store_name(converter.source)]
            for name, converter in sorted(self.converters.items())
            if name in release.tables and converter.source != name
        ]

    def store_name(self, field: str) -> str:
        """The name of a table's store."""
        return f"{self.lineage.name}.{field}"

    def holds(self, field: str) -> bool:
        """Whether anything is stored for a field of the old version."""
        return field in self.old_entry.schema and self.lineage.holds(field, self.old_entry.schema)

    def _has_data(self, field: str) -> bool:
        """Whether anything is stored under a field's name, even if the catalog lacks it."""
        databases = self.lineage.transaction.databases
        is_single_value = field in databases.enter(self.lineage.name).data
        store_name = self.store_name(field)
        return is_single_value or (
            store_name in databases and bool(databases.enter(store_name).data)
        )

    def kept_fields(self) -> list[str]:
        """The fields that the new class takes over as they are."""
        names = sorted(self.old_entry.schema.keys() - self.release.migrated)
        return [name for name in names if not field_losses(self.release, name, self.old_entry)]

    def misread_fields(self) -> dict[str, list[str]]:
        """The fields that the new class declares with a type that does not fit, with the reasons.

        `migrate` may clear or replace those, but must not read them. That includes dropped fields,
        which it often reads in order to fill others.
        """
        converted = {
            *self.converters,
            *(converter.source for converter in self.converters.values()),
        }
        names = filter(self.holds, sorted(self.release.schema.keys() - converted))
        reasons = {name: field_losses(self.release, name, self.old_entry) for name in names}
        return {name: found for name, found in reasons.items() if found}

    def check(self) -> None:
        """Raise CommandError if the migration could misread or overwrite data.

        Some checks skip empty fields, so call this again whenever the data may have changed.
        """
        self._check_source()
        self._check_unclaimed_converters()
        self._check_second_attempt()
        if self.old_entry.schema:  # states of release 0.2 have none
            for name in self.converters:
                self._check_converter(name)
        self._check_drops()
        self._check_targets()
        self._check_holds()

    def _check_source(self) -> None:
        """Refuse a stored version that is neither the previous one nor listed in `earlier`."""
        version, new_class = self.release.version, self.release.shape.kind
        earlier = [cls.machine_version or 1 for cls in new_class.machine_earlier]
        if self.old_version not in (version - 1, *earlier):
            raise CommandError(
                f"this program lacks version {version - 1}; deploy that first, or "
                "name the class of the stored version in earlier=[...]"
            )

    def check_not_skipped(self) -> None:
        """Raise CommandError if nothing shows that this class was written for the stored data.

        After the switch, programs delete the old class and their converters. If an older backup
        then meets that class, its 100 euros would become 100 cents. A `migrate` or a `drops` may
        have outlived the converters, so it does not show that the migration is whole.

        Without the old class, we therefore ask for code that names a stored field: a converter,
        or the drop of a whole field, which published manuals show without `earlier`.
        """
        if self.old_version in self.lineage.releases or self.converters:
            return
        if any(name in self.old_entry.schema or self._has_data(name) for name in self.drops):
            return
        version = self.release.version
        stores = stores_of(self.lineage.transaction.databases, self.lineage.name)
        # A machine that has stored only its version has no data to misread. `dict.keys` bypasses
        # the store's own iteration, which would record a use of all keys.
        if any(name != VERSION for store in stores for name in dict.keys(store.data)):
            raise CommandError(
                f"the data have version {self.old_version}, but this program has neither that "
                f"class nor a converter. Deploy the release that introduced version {version} "
                "first. If the data need no converter, name the old class in earlier=[...]"
            )

    def _check_unclaimed_converters(self) -> None:
        """Refuse to leave a field unconverted whose `@converts` the class has not picked up.

        That happens if it is outside the class, or hidden by a decorator or another method.
        """
        shape = self.release.shape
        kept = {*map(shape.attribute, self.kept_fields())}
        for name in sorted(unclaimed_fields(shape.kind) & kept):
            raise CommandError(
                f"the converter for {name} would not run: put it into the body of "
                f"{shape.kind.__name__}, with no decorator above @converts, and give it a name "
                "that no other converter has"
            )

    def _check_second_attempt(self) -> None:
        """Refuse a class that relies on an inherited migration, which a later one has undone.

        class V2(V1, earlier=[V1])    turns euros into cents
        class V3(V1, earlier=[V2])    turns them back
        class V4(V2, earlier=[V3])    means cents, but what it inherits does not run again
        """
        new_class = self.release.shape.kind
        stored = self.lineage.releases.get(self.old_version)
        # There is no such risk if the class builds on the stored one, or has a `migrate` that is
        # due. Without the stored class, we cannot tell.
        if stored is None or issubclass(new_class, stored.shape.kind) or self.runs_migrate:
            return

        for base in self.lineage.releases.values():
            if base.shape.kind not in new_class.__mro__[1:]:
                continue
            undone = _fields_changed_by_both(base, stored)
            # With None, both classes have only a `migrate`, so we cannot name a field. Any
            # converter in the new class then satisfies this check.
            if undone is None and not self.converters:
                raise CommandError(
                    f"version {self.old_version} may have undone the `migrate` that this class "
                    "inherits, which does not run again. Add `def migrate(self, version): "
                    "super().migrate(version)`, or an empty `migrate` if the data need no change"
                )
            for name in sorted(
                filter(self.holds, (undone or set()) - {*self.converters, *self.drops})
            ):
                raise CommandError(
                    f"version {self.old_version} has converted {name} since the class that this "
                    "one inherits from, whose converter does not run again; give this class its "
                    f"own @converts({self.release.shape.attribute(name)!r})"
                )

    def _check_converter(self, name: str) -> None:
        """Refuse a converter that would misread its field's stored values or keys."""
        converter = self.converters[name]
        if converter.source not in self.old_entry.schema:
            # A release on only some nodes may have filled this field. The catalog has no type to
            # compare with, so only the checks of each converted value apply.
            is_unrecorded = converter.source == name and name not in self.old_entry.removed
            if is_unrecorded and self._has_data(name):
                return
            raise CommandError(
                f"version {self.old_version} has no field {converter.source!r} to convert"
            )
        for loss in self._converter_losses(name):
            raise CommandError(f"{converter.function.__name__} does not fit the data: {loss}")

        # A key is stored as text, which no converter sees. As an `int | str`, 7 comes back as "7".
        old = self.old_entry.schema[converter.source]
        if name in self.release.tables and self.holds(converter.source):
            for loss in key_losses(name, old, self.release.schema[name]):
                raise CommandError(with_remedy(loss, self.release, name, old))

    def _converter_losses(self, name: str) -> list[str]:
        """Why the type of a converter's parameter cannot take the stored values."""
        source, description = self.converters[name].source, self.release.description
        is_table = name in self.release.tables

        # Describe the field as the converter reads it: its parameter's type, under the new class's
        # keys. The catalog may still describe types as release 0.8 does. Unlike `self.converters`,
        # `description.shape` then has that release's codecs, so that the two can be compared.
        parameter = description.shape.converters[name].old
        taken = stored_type(parameter, description.is_legacy)
        names = labels(parameter.codec, "[]" if is_table else "", description.is_legacy)
        if is_table:
            taken = {TABLE: {**self.release.schema[name][TABLE], "[]": taken}}
            own = self.release.labels.get(name, {})
            names |= {path: label for path, label in own.items() if path.startswith(".keys()")}

        # This comparison is strict: the parameter may be wider, but may lack no recorded field.
        problems = strict_losses(source, self.old_entry.schema[source], taken)
        # Records may still hold fields that an earlier release removed. A converter would lose
        # those in silence, so it must take them, or the class must drop them.
        for path in sorted(self.old_entry.removed.keys() - record_fields(source, taken)):
            inner = path.removeprefix(source)
            # The "." or "[" selects the paths inside `source`. `drops` names them under the target
            # field: if `users` becomes `people`, "users[].phone" is dropped as "people[].phone".
            if inner.startswith((".", "[")) and name + inner not in self.release.dropped:
                problems.append(
                    f"{path} is stored, but its parameter's type lacks it; declare it there, "
                    f"or delete it with drops=[{name + inner!r}]"
                )
        # Even if the types fit, an enum member may have another number now, or have taken the
        # number of one that was rolled back.
        problems = problems or relabelings(source, self.old_entry.labels.get(source, {}), names)
        return problems or reuses(source, self.old_entry.withdrawn_from(source), names)

    def _check_drops(self) -> None:
        """Refuse a `drops` that would delete nothing, or far more than its author seems to mean."""
        # With `subject` stored as "title", drops=["subject"] would match no data. We allow it if
        # the state also has a field whose stored name is "subject".
        for stored, attribute in self.release.shape.stated.items():
            if (
                attribute in self.drops
                and attribute != stored
                and attribute not in self.old_entry.schema
            ):
                raise CommandError(f"drops takes stored names, and {attribute} is {stored!r} there")

        # Suppose `users` is still declared, and its records have only lost `phone`. An author who
        # writes drops=["users"] then probably means "users[].phone", and would lose all users.
        for name in filter(self.holds, self.drops):
            old = record_fields(name, self.old_entry.schema[name])
            new = record_fields(name, self.release.schema.get(name, {}))
            if old - new and old & new:
                raise CommandError(
                    f"drops=[{name!r}] would delete all of {name}, not just {min(old - new)}. "
                    f"Write drops=[{min(old - new)!r}] instead"
                )

    def _check_targets(self) -> None:
        """Refuse a converter that moves a field into one that has data.

        The catalog lacks the fields of a release that only some nodes have had, so we ask the
        stores.
        """
        for name, converter in self.converters.items():
            if converter.source != name and self._has_data(name):
                raise CommandError(
                    f"converting {converter.source} would overwrite the data in {name}; "
                    "empty that field first, or give the new one another name"
                )

    def _check_holds(self) -> None:
        """Refuse to move a held timer. Its hold names the old field, so the timer would run."""
        databases = self.lineage.transaction.databases
        for target, source in self.swaps:
            for hold in holds_of(databases):
                key = hold.removeprefix(hold_name(source, ""))
                if key != hold and key in databases.enter(source).data:
                    raise CommandError(
                        f"the timer {key!r} is held in {source}, but would run in {target}. Hold "
                        "all timers with RAFT.TIMER HOLD, release this one, and hold it again "
                        "after the migration"
                    )


def _fields_changed_by_both(base: Release, later: Release) -> set[str] | None:
    """The fields that two migrations may both have changed, or None if that may be any.

    We cannot see what a `migrate` changes. So a `migrate` counts only if `later` does not inherit
    from `base`, and may thus be undoing the work of `base`. Version 1 has no migration to undo.
    """
    first, second = set(base.shape.converters), set(later.shape.converters)
    if base.version == 1 or issubclass(later.shape.kind, base.shape.kind):
        return first & second

    # A `migrate` on one side may have touched any field that the other side converts.
    base_migrates = base.runs_migrate(base.version - 1)
    later_migrates = later.runs_migrate(later.version - 1)
    if base_migrates and later_migrates and not (first or second):
        return None
    return (first if later_migrates else first & second) | (second if base_migrates else set())
