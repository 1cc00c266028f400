"""The verdicts on the fields that a class takes over without converting or dropping them."""

from annotationlib import Format, get_annotations
from collections.abc import Iterator
from functools import partial

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._values.class_changes.places import fields_at
from pyraft_fast.machines._versions.comparing.compatibility import (
    evolution_of,
    field_losses,
    is_timers,
    stated_field,
    stated_of,
)
from pyraft_fast.machines._versions.comparing.evidence import value_check
from pyraft_fast.machines._versions.comparing.verdicts import (
    Fate,
    Verdict,
    accepting,
    refused,
    refused_for_item,
)
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.releases.options import other_changes, recorded_options
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.annotation_advice import (
    AnnotationAdvice,
    declaration_apart,
    is_stated_new,
)
from pyraft_fast.machines._versions.schemas.evolution import Evolution
from pyraft_fast.machines._versions.schemas.labels import renamings
from pyraft_fast.machines._versions.schemas.losses import KEYS, Cause, Loss
from pyraft_fast.machines._versions.schemas.schema import (
    TABLE,
    Type,
    declared_paths,
    field_of_path,
    record_fields,
)
from pyraft_fast.machines._versions.schemas.stored_paths import FieldData


def compare(transition: Transition, is_final: bool) -> Iterator[Verdict]:
    """Yield a verdict for each path that the catalog or the class has."""
    release, entry = transition.release, transition.old_entry
    if not transition.old_version:
        yield Verdict("", Fate.NEW)
    stored = entry.schema_with_removed
    for field in {**stored, **release.schema}:
        if field in transition.migrated:
            continue
        if field not in stored:
            # The fields of a ready-made machine are ours, so they are never a program's old ones.
            is_stated = is_stated_new(field, partial(stated_field, release)) or _is_ours(
                release, field
            )
            yield _new(transition, field, release.schema[field], is_stated)
        elif field in entry.schema or field in release.schema:
            yield from _stored_field(transition, field, is_final)
            yield from _changed_options(transition, field)
            yield from _inner_paths(transition, field)
        yield from _overruled_default(transition, field, is_final)
    yield from _unannotated(transition)

    for path in (*entry.removed, *release.dropped):
        if field_of_path(path) not in transition.migrated:
            yield _left_behind(transition, path)


def _stored_field(transition: Transition, field: str, is_final: bool) -> Iterator[Verdict]:
    """Yield the verdict on a field as a whole, unless one on the types inside it says more."""
    lineage, release, entry = transition.lineage, transition.release, transition.old_entry
    is_declared = field in release.schema
    if is_final and transition.runs_migrate and is_declared and transition.written_names(field):
        yield Verdict(field, Fate.MIGRATED)

    if transition.is_migration:
        losses = field_losses(release, field, entry) if transition.holds(field) else []
        if losses and not is_final:
            yield Verdict(field, Fate.MISREAD)
        elif losses and not transition.is_replaced(field):
            yield refused(field, with_remedy(losses[0], release, field, entry.schema[field]))
    elif losses := lineage.losses(release, field, entry):
        if certain := [loss for loss in losses if not _is_undone(transition, loss)]:
            yield _misfit(field, certain)
        elif is_declared:
            yield Verdict(field, Fate.RETYPED)
    # Old logs must keep their outcome.
    if is_declared and transition.holds(field) and release.rules.computes_writes:
        yield from _evidence(transition, field, losses, is_final)

    if not is_declared:
        yield _removed(transition, field)
    elif field in entry.removed:
        yield _read_again(transition, field, release.schema[field])
    elif not transition.holds(field) and field_losses(release, field, entry):
        yield Verdict(field, Fate.RETYPED)
    elif names := renamings(entry.labels.get(field, {}), release.labels.get(field, {})):
        yield Verdict(field, Fate.RENAMED, detail=", ".join(names))


def _misfit(field: str, losses: list[Loss]) -> Verdict:
    return refused(field, *map(str, losses))._replace(losses=losses)


def _is_undone(transition: Transition, loss: Loss) -> bool:
    """Whether a loss only takes back a later release's change, so that the data must decide.

    A rollback may narrow a type that was widened, or lack a field that was added. A field that it
    brings back is no renamed one, unless its data were deleted. If that field is required while
    another goes, the later release has kept only the other one up to date.
    """
    entry = transition.old_entry
    if not transition.is_rollback:
        return False
    if loss.cause is Cause.RENAMED:
        return not entry.has_deleted(loss.other)
    if loss.cause is Cause.REQUIRED:
        return not evolution_of(transition.release, field_of_path(loss.path), entry).removed
    return loss.cause in (Cause.NARROWED, Cause.UNDECLARED)


def _evidence(
    transition: Transition, field: str, losses: list[Loss], is_final: bool
) -> Iterator[Verdict]:
    """Refuse a field if one of its values would become unreadable, or read differently."""
    release, entry = transition.release, transition.old_entry
    undone = [loss for loss in losses if _is_undone(transition, loss)]
    doubts = [*undone, *_unstored_defaults(transition, field)]
    if entry.schema.get(field) != release.schema[field]:
        doubts += evolution_of(release, field, entry).doubts
    if not doubts or len(undone) < len(losses):
        return
    # Even an early search, whose result `migrate` may yet change, shortens the one in the switch.
    written = transition.written_names(field) if is_final and transition.runs_migrate else ()
    check = value_check(release, field, doubts, allows_fallbacks=transition.is_rollback)
    problem = transition.lineage.evidence.first_problem(release, field, check, written)
    if problem and (is_final or not transition.runs_migrate):
        yield refused_for_item(field, f"{transition.lineage.name}.{problem}")
    for doubt in doubts:
        if doubt.cause is Cause.NO_MEMBER:
            path = doubt.path.partition(KEYS)[0]
            yield Verdict(path if "." in path else field, Fate.RETYPED)


def _unstored_defaults(transition: Transition, field: str) -> Iterator[Loss]:
    """Yield a doubt for each constant default that a factory replaces before it is stored."""
    release = transition.release
    start = field + "[]" * (field in release.tables)
    for path in transition.old_entry.first_defaults.get(field, ()):
        if any(one.is_generated for one in fields_at(release.shape.value_types[field].codec, path)):
            problem = f"{start}{path} would lose the default that it has had so far"
            advice = "let the running release store that first, which `pyraft-fast status` shows"
            yield Loss(Cause.UNSTORED, start + path, problem, advice)


def _changed_options(transition: Transition, field: str) -> Iterator[Verdict]:
    """Yield a verdict for each option of a record that is not known to be harmless."""
    own = transition.release.current.options.get(field, {})
    for change in other_changes(field, recorded_options(transition.old_entry, field, own), own):
        if transition.accepts(change.line) or not transition.will_serve:
            yield Verdict(field, Fate.RETYPED, detail=change.line)
        else:
            advice = f"If the stored values are right with that, {accepting(change.line)}"
            problem = f"{transition.lineage.name} has stored other records: {change}"
            yield refused(field, f"{problem}. {advice}. Otherwise convert them in a new version")


def _read_again(transition: Transition, path: str, described: Type) -> Verdict:
    """Judge a field under whose name a removed one has left data, which may mean something else."""
    release, entry, field = transition.release, transition.old_entry, field_of_path(path)
    is_back = transition.is_rollback or _is_inherited(transition, path)
    is_meant = is_back or transition.accepts(old_values(path))
    is_checked = transition.will_serve and release.rules.computes_writes
    # A type that does not fit gets a refusal with more exact advice.
    fits = transition.holds(field) and not field_losses(release, field, entry)
    if is_meant or not (is_checked and fits):
        return Verdict(path, Fate.READ_AGAIN)
    stated = partial(stated_field, release) if path == field else stated_of(release, field)
    loss = AnnotationAdvice(entry.removed, stated).name_is_taken(path, described, Cause.RENAMED)
    return refused(
        path,
        f"{transition.lineage.name}.{loss.problem}. If they mean the same, "
        f"{accepting(old_values(path))}. Otherwise {loss.advice}",
    )


def _is_inherited(transition: Transition, path: str) -> bool:
    """Whether a migration steps back to a class from before the one that has removed a path."""
    release, version = transition.release, transition.old_version
    stored = transition.lineage.releases.get(version)
    if not transition.is_migration or stored is None or path in declared_paths(stored.schema):
        return False
    attribute = release.shape.attribute(field_of_path(path))
    for cls in release.shape.kind.__mro__:
        if attribute in get_annotations(cls, format=Format.STRING):
            is_ours = getattr(cls, "machine_name", "") == transition.lineage.name
            return is_ours and (getattr(cls, "machine_version", 0) or 1) < version
    return False


def old_values(path: str) -> str:
    """The line by which a class `accepts` the values that lie under the name of its new field."""
    return f"old values of {path}"


def _unannotated(transition: Transition) -> Iterator[Verdict]:
    """Yield the verdicts on the stored fields to which the class gives no annotation."""
    entry = transition.lineage.entry
    stored = entry.schema_with_removed | entry.history.unannotated if entry.history else {}
    for field, new in transition.release.current.unannotated.items():
        if field in stored and field not in transition.migrated and transition.has_data(field):
            evolution = Evolution()
            evolution.compare_field(field, stored[field], new)
            losses = evolution.losses + evolution.doubts
            yield _misfit(field, losses) if losses else Verdict(field, Fate.KEPT)


def _inner_paths(transition: Transition, field: str) -> Iterator[Verdict]:
    """Yield the verdicts on the types inside a field that the class declares."""
    release, entry = transition.release, transition.old_entry
    if field not in release.schema:
        return
    evolution = evolution_of(release, field, entry)
    for path in evolution.removed:
        yield _removed(transition, path)
    yield from (_still_required(transition, path) for path in evolution.required)
    for path, described in evolution.added.items():
        if path in entry.removed:
            yield _read_again(transition, path, described)
        else:
            yield _new(transition, path, described, is_stated_new(path, stated_of(release, field)))
    for path, detail in evolution.widened.items():
        yield Verdict(path, Fate.WIDENED, detail=detail)
    for path in (field, *sorted(record_fields(field, release.schema[field]))):
        yield Verdict(path, Fate.KEPT)


def _still_required(transition: Transition, path: str) -> Verdict:
    """Refuse to remove a field without a default, if the class that needs it may still run."""
    line = f"removal of {path}"
    is_alone = transition.is_migration or not transition.will_serve
    is_meant = transition.is_rollback or path in transition.release.dropped
    if is_alone or is_meant or transition.accepts(line):
        return _removed(transition, path)
    return refused(
        path,
        f"{transition.lineage.name}.{path} has no default, so the running release could not read "
        "the items that this one stores. First deploy a release that gives it a default. If the "
        f"two releases never run side by side, {accepting(line)} instead",
        fate=Fate.UNREAD,
    )


def _new(transition: Transition, path: str, described: Type, is_stated: bool) -> Verdict:
    is_back = transition.is_rollback and not transition.old_entry.has_deleted(path)
    line = "" if is_stated or is_back else declaration_apart(path, described)
    return Verdict(path, Fate.NEW, declaration=line)


def _is_ours(release: Release, field: str) -> bool:
    """Whether a class of pyraft-fast declares a field."""
    bases = (cls for cls in release.shape.kind.__mro__ if cls.__module__.startswith("pyraft_fast."))
    return any(
        field in getattr(cls, "__annotations__", ()) for cls in bases if issubclass(cls, Machine)
    )


def _removed(transition: Transition, path: str) -> Verdict:
    """The verdict on a recorded path that the class lacks."""
    if path in transition.release.dropped:
        return Verdict(path, Fate.DELETED)
    return Verdict(path, Fate.UNREAD if transition.holds(field_of_path(path)) else Fate.REMOVED)


def _left_behind(transition: Transition, path: str) -> Verdict:
    """The verdict on a path that an earlier release has removed, or that only `drops` names."""
    if path not in transition.release.dropped:
        # Only a rollback can have removed a field with timers.
        detail = "its timers do not run" if is_timers(transition.old_entry.removed[path]) else ""
        return Verdict(path, Fate.STILL_UNREAD, detail=detail)
    if meant := _meant_by_drop(transition, path):
        return refused(
            path,
            f"drops names {path}, which no item of {transition.lineage.name} has, but leaves the "
            f"data of {meant}. Write drops=[{meant!r}], or leave it out",
            fate=Fate.DELETED,
        )
    return Verdict(path, Fate.DELETED)


def _meant_by_drop(transition: Transition, path: str) -> str:
    """If a new path in `drops` matches nothing, return a removed one that the author may mean."""
    release, entry, field = transition.release, transition.old_entry, field_of_path(path)
    stored = record_fields(field, entry.schema.get(field, {})).union(entry.removed)
    is_known = path in stored or entry.has_deleted(path) or path in entry.dropped
    if is_known or not (transition.holds(field) and release.rules.records_history):
        return ""
    spared = stored - record_fields(field, release.schema[field]) - release.dropped.keys()
    spared = {other for other in spared if other.startswith((f"{field}.", f"{field}["))}
    if not spared:
        return ""

    # A release on only some nodes may have stored a field that the catalog has never had.
    data = FieldData(field, release.schema[field], release.view_of(field).data, [path])

    def has_field(name: str) -> str:
        return path if path in data.values_of(name) else ""

    is_stored = transition.lineage.evidence.first_problem(release, field, has_field, topic=path)
    return "" if is_stored else min(spared)


def _overruled_default(transition: Transition, field: str, is_final: bool) -> Iterator[Verdict]:
    """Judge a single value that was never set, and whose recorded default overrules the class's.

    If `limit: int = 10` becomes 20, the catalog keeps the 10, so that all nodes read the same. But
    a migration that turns `fee: int = 2` into 200 may have changed the unit, and must assign it.
    """
    fields = transition.release.machine._fields
    if field not in transition.release.shape.defaults or field in fields.data:
        return
    own, kept, form = (
        transition.release.shape.defaults[field],
        fields.defaults[field],
        fields.forms[field],
    )
    recorded = transition.old_entry.defaults.get(field)
    if recorded is not None and not form.can_fetch(unpackb(recorded)):
        yield Verdict(field, Fate.RETYPED, detail="was never set, and gets the new default")
    # Different bytes may decode to equal values, as when a record has gained a field. With a
    # generated default we cannot compare them, since each decoding may differ.
    if packb(own) == packb(kept) or form.has_generated or not form.can_fetch(kept):
        return
    is_assigned = is_final and transition.runs_migrate and transition.written_names(field)
    if is_assigned or form.fetch(own) == form.fetch(kept):
        return

    name, release = f"{transition.lineage.name}.{field}", transition.release
    stored = transition.lineage.releases.get(transition.old_version)
    before = stored.shape.defaults.get(field) if stored else kept
    if not (transition.is_migration and release.rules.computes_writes) or before == own:
        yield Verdict(field, Fate.OLD_DEFAULT)
    elif is_final or not transition.runs_migrate:
        line = f"self.{release.shape.attribute(field)} = ..."
        yield refused(
            field,
            f"{name} has a new default, but would keep the old one, since no write has assigned "
            f"it; say which value it gets, with `{line}` in `migrate`",
        )


def with_remedy(loss: Loss, release: Release, field: str, stored: Type) -> str:
    """Word a loss in a migration, with the change to the program that would avoid it.

    `stored` is the field's stored type.
    """
    attribute = release.shape.attribute(field)
    # If `minutes` has become `seconds`, declaring the rename would turn 2 minutes into 2 seconds.
    # So we suggest a converter first.
    if field in release.schema and loss.cause is Cause.RENAMED:
        convert = f"If its unit or meaning has changed, write a @converts({attribute!r})."
        return str(loss._replace(advice=f"{convert} {loss.advice}"))
    if loss.advice and loss.cause is Cause.REQUIRED:
        return f"{loss}, or compute it with a @converts({attribute!r})"
    if loss.advice:
        return str(loss)

    if field not in release.schema:
        dropping = f"delete all of it with drops=[{field!r}]"
        return f"{loss}; declare it again, carry it over with @converts, or {dropping}"
    is_table = field in release.tables
    has_other_keys = is_table and loss.is_in_keys_of(field)
    if is_table != (TABLE in stored) or has_other_keys:  # a converter changes only values
        remedy = (
            f"keep {field} as it was, fill a field with another name from it in `migrate`, and "
            f"delete the old one with drops=[{field!r}]"
        )
        if is_table:
            remedy += ". If its items expire, copy that too, with `seconds_left` and `expire`"
        return f"{loss}; {remedy}"

    how = f"call self.{attribute}.clear()" if is_table else f"set self.{attribute}"
    return (
        f"{loss}; keep the data with a @converts({attribute!r}) that returns the new type. To "
        f"discard all of {attribute} instead, {how} in `migrate`"
    )
