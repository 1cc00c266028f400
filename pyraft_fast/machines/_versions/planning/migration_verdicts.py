"""The verdicts on a migration's converters, `drops` and `migrate`, and on those that it lacks."""

from collections.abc import Iterator

from pyraft_fast._store.timer_holds import hold_name, holds_of
from pyraft_fast.machines._classes.converts import unclaimed_fields
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._state.containers import DefaultTable
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._versions.catalog.catalog import stores_of
from pyraft_fast.machines._versions.comparing.compatibility import label_losses
from pyraft_fast.machines._versions.comparing.verdicts import Fate, Verdict, refused
from pyraft_fast.machines._versions.planning.field_verdicts import with_remedy
from pyraft_fast.machines._versions.planning.transition import Transition, is_assigned
from pyraft_fast.machines._versions.releases.options import (
    layout_losses,
    options_in,
    recorded_options,
)
from pyraft_fast.machines._versions.schemas.evolution import key_losses
from pyraft_fast.machines._versions.schemas.labels import labels, reuses
from pyraft_fast.machines._versions.schemas.losses import strict_losses
from pyraft_fast.machines._versions.schemas.schema import TABLE, record_fields, stored_type


def compare(transition: Transition, is_final: bool) -> Iterator[Verdict]:
    """Yield the verdicts on the fields that are converted or dropped, or ought to be."""
    release, entry = transition.release, transition.old_entry
    for field in entry.converting:
        # A conversion from an old log can go on only if the class still has its converter.
        if not (transition.is_migration or entry.is_computed or field in release.shape.converters):
            yield refused(field, f"{field} is still being converted")
    if not transition.is_migration:
        return

    yield from _source(transition)
    yield from _unconverted(transition)
    for field, converter in transition.converters.items():
        # While `migrate` runs, a moved table is in its new place, and has been judged before.
        reasons = [] if is_final else [*_converter_reasons(transition, field)]
        yield refused(field, *reasons) if reasons else Verdict(field, Fate.CONVERTED)
        if converter.source != field:
            yield Verdict(converter.source, Fate.MOVED, detail=f"to {field}")
    for field in transition.drops:
        reasons = [*_drop_reasons(transition, field)]
        yield (
            refused(field, *reasons, fate=Fate.DELETED) if reasons else Verdict(field, Fate.DELETED)
        )


def _source(transition: Transition) -> Iterator[Verdict]:
    """A migration starts only from a version that `earlier` names, or else from the one before.

    With `version=3, earlier=[V1]`, the converters are meant for version 1. The data of version 2
    may have been through them already.
    """
    lineage, release, version = transition.lineage, transition.release, transition.old_version
    named = [cls.machine_version or 1 for cls in release.shape.kind.machine_earlier]
    if version not in named and version != release.version - 1:
        yield refused(
            "",
            f"this program lacks version {release.version - 1}; deploy that first, or "
            "name the class of the stored version in earlier=[...]",
        )
    elif named and version not in lineage.releases:
        yield refused(
            "",
            f"the data have version {version}, but this migration starts from version "
            f"{max(named)}. Name the class of version {version} in earlier=[...], and leave out "
            "the converters, `migrate` and `drops` that have run already",
        )


def compare_skipped(transition: Transition, is_final: bool) -> Iterator[Verdict]:
    """Refuse a migration without the class of the stored version, unless there are no data.

    After the switch, programs delete the old class and some or all of their converters. If an older
    backup then met that class, its 100 euros would become 100 cents.
    """
    lineage, version = transition.lineage, transition.old_version
    if not (is_final and transition.is_migration) or version in lineage.releases:
        return
    # `dict.keys` bypasses the store's own iteration, which would record a use of all keys.
    stores = stores_of(lineage.transaction.databases, lineage.name)
    if any(name != VERSION for store in stores for name in dict.keys(store.data)):
        yield refused(
            "",
            f"the data have version {version}, but this program lacks that class. Deploy the "
            f"release that introduced version {transition.release.version} first. If this is that "
            "release, name the old class in earlier=[...]",
        )


def _unconverted(transition: Transition) -> Iterator[Verdict]:
    """Yield the fields that are kept, although the program seems to want them converted."""
    shape, lineage = transition.release.shape, transition.lineage
    unclaimed = unclaimed_fields(shape.kind)
    for field in transition.kept_fields():
        if (attribute := shape.attribute(field)) in unclaimed:
            yield refused(
                field,
                f"the converter for {attribute} would not run: put it into the body of "
                f"{shape.kind.__name__}, with no decorator above @converts, and give it a name "
                "that no other converter has",
            )

    # If `Order.price` now means cents in `orders`, it must do so in `archive` too, and in another
    # machine's queue.
    converted = transition.converted_classes
    if not converted:
        return
    for other in lineage.program.lineages.values():
        release = transition.release if other is lineage else other.newest
        for field, form in release.shape.value_types.items():
            shared = [cls for cls in form.classes if cls in converted and cls is not Timer]
            is_stored = field in other.entry.schema and other.holds(field, other.entry.schema)
            # A field that does not even fit the class gets a verdict with more exact advice.
            is_kept = other is not lineage or field in transition.kept_fields()
            if shared and is_stored and is_kept and field not in release.migrated:
                line = f"@converts({release.shape.attribute(field)!r})"
                version = "" if other is lineage else f" in a new version of {other.name}"
                yield refused(
                    field if other is lineage else "",
                    f"{other.name}.{field} has no converter, but holds {shared[0].__name__} like "
                    f"{lineage.name}.{converted[shared[0]]}; give it a {line}{version} too, which "
                    "may return its values as they are",
                )


def _converter_reasons(transition: Transition, name: str) -> Iterator[str]:
    """Yield why a converter would misread its field's values or keys, or overwrite others."""
    release, entry = transition.release, transition.old_entry
    converter = transition.converters[name]
    source = converter.source
    # A release on only some nodes may have filled a field, and states of release 0.2 have no
    # schema. With no type to compare, only the checks of each converted value apply.
    is_unrecorded = source == name and name not in entry.removed and transition.has_data(name)
    if source in entry.schema:
        for problem in _converter_losses(transition, name):
            yield f"{converter.function.__name__} does not fit the data: {problem}"
        # A key is stored as text, which no converter sees. As an `int | str`, 7 comes back as "7".
        old = entry.schema[source]
        if name in release.tables and TABLE in old and transition.holds(source):
            for loss in key_losses(name, old, release.schema[name]):
                yield with_remedy(loss, release, name, old)
    elif entry.schema and not is_unrecorded:
        yield f"version {transition.old_version} has no field {source!r} to convert"

    if source != name and transition.has_data(name):
        yield (
            f"converting {source} would overwrite the data in {name}; "
            "empty that field first, or give the new one another name"
        )
    if source != name and name in release.tables:
        yield from _moved_holds(
            transition, transition.store_name(source), transition.store_name(name)
        )


def _moved_holds(transition: Transition, source: str, target: str) -> Iterator[str]:
    """Refuse to move a held timer. Its hold names the old field, so the timer would run."""
    databases = transition.lineage.transaction.databases
    for hold in holds_of(databases):
        key = hold.removeprefix(hold_name(source, ""))
        if key != hold and key in databases.enter(source).data:
            yield (
                f"the timer {key!r} is held in {source}, but would run in {target}. Hold "
                "all timers with RAFT.TIMER HOLD, release this one, and hold it again "
                "after the migration"
            )


def _converter_losses(transition: Transition, name: str) -> list[str]:
    """Why the type of a converter's parameter cannot take the stored values."""
    release, entry = transition.release, transition.old_entry
    source, description = transition.converters[name].source, release.description
    is_table = name in release.tables

    # Describe the field as the converter reads it: its parameter's type, under the new class's
    # keys. The catalog may still describe types as release 0.8 does. Its shape
    # then has that release's codecs, so that the two can be compared.
    parameter = description.shape.converters[name].old
    taken = stored_type(parameter, description.is_legacy)
    names = labels(parameter.codec, "[]" if is_table else "", description.is_legacy)
    if is_table:
        taken = {TABLE: {**release.schema[name][TABLE], "[]": taken}}
        own = release.labels.get(name, {})
        names |= {path: label for path, label in own.items() if path.startswith(".keys()")}

    # This comparison is strict: the parameter may be wider, but may lack no recorded field.
    problems = [*map(str, strict_losses(source, entry.schema[source], taken))]
    # Records may still hold fields that an earlier release removed. A converter would lose
    # those in silence, so it must take them, or the class must drop them.
    for path in sorted(entry.removed.keys() - record_fields(source, taken)):
        inner = path.removeprefix(source)
        # The "." or "[" selects the paths inside `source`. `drops` names them under the target
        # field: if `users` becomes `people`, "users[].phone" is dropped as "people[].phone".
        if inner.startswith((".", "[")) and name + inner not in release.dropped:
            problems.append(
                f"{path} is stored, but its parameter's type lacks it; declare it there, "
                f"or delete it with drops=[{name + inner!r}]"
            )
    # Even if the types fit, an enum member may have another number now, or have taken the
    # number of one that was rolled back.
    misread = label_losses(entry, source, entry.labels.get(source, {}), names)
    misread += reuses(source, entry.withdrawn_from(source), names)
    own = options_in(parameter.codec, "[]" if is_table else "")
    misread += layout_losses(source, recorded_options(entry, source, own), own)
    return problems or [*map(str, misread)]


def _drop_reasons(transition: Transition, name: str) -> Iterator[str]:
    """Yield why a drop would delete nothing, or far more than its author seems to mean."""
    release, schema = transition.release, transition.old_entry.schema
    # With `subject` stored as "title", drops=["subject"] would match no data. We allow it if the
    # state also has a field whose stored name is "subject".
    for stored, attribute in release.shape.stated.items():
        if attribute == name and attribute != stored and attribute not in schema:
            yield f"drops takes stored names, and {attribute} is {stored!r} there"

    # Suppose `users` is still declared, and its records have only lost `phone`. An author who
    # writes drops=["users"] then probably means "users[].phone", and would lose all users.
    if transition.holds(name):
        old = record_fields(name, schema[name])
        new = record_fields(name, release.schema.get(name, {}))
        if old - new and old & new:
            yield (
                f"drops=[{name!r}] would delete all of {name}, not just {min(old - new)}. "
                f"Write drops=[{min(old - new)!r}] instead"
            )

    if name in release.schema and transition.runs_migrate:
        view, attribute = release.view_of(name), release.shape.attribute(name)
        written = transition.written_names(name) & view.changes.keys()
        if any(_has_new_data(view, key) for key in written):
            advice = f", and call self.{attribute}.clear() first" * (name in release.tables)
            yield (
                f"`migrate` stores values in {attribute}, which drops=[{name!r}] deletes "
                f"afterwards. To keep them, take it out of `drops`{advice}"
            )


def _has_new_data(view: StoreView, name: str) -> bool:
    """Whether a changed item holds something that `migrate` means to keep."""
    if view.changes[name] is None:
        return False
    was_stored = name in view.data
    # A new key is data, whatever its value. But a defaultdict adds keys that were only looked up.
    if not was_stored and isinstance(view, StoredDict) and not isinstance(view, DefaultTable):
        return True
    # A value can be new without an assignment, as after an append to a list that had only its
    # default. Empty and zero values pass, so that `migrate` can reset what it has copied.
    return (not was_stored or is_assigned(view, name)) and bool(view.fetch(name))
