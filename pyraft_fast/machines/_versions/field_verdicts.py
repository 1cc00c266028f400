"""The verdicts on the fields that a class takes over without converting or dropping them."""

from collections.abc import Iterator

from pyraft_fast._base.serialization import packb
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._versions.annotation_advice import declaration_apart, last_name
from pyraft_fast.machines._versions.compatibility import evolution_of, field_losses, is_timers
from pyraft_fast.machines._versions.evidence import value_check
from pyraft_fast.machines._versions.evolution import Evolution, is_stated_new
from pyraft_fast.machines._versions.labels import renamings
from pyraft_fast.machines._versions.losses import Cause, Loss
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import TABLE, Type, field_of_path, record_fields
from pyraft_fast.machines._versions.transition import Transition
from pyraft_fast.machines._versions.verdicts import (
    Fate,
    Severity,
    Verdict,
    noted,
    refused,
    refused_for_item,
)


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
            is_stated = is_stated_new(field, release.shape.stated) or _is_ours(release, field)
            yield _new(transition, field, release.schema[field], is_stated)
        elif field in entry.schema or field in release.schema:
            yield from _stored_field(transition, field, is_final)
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
    elif field not in entry.schema:
        yield Verdict(field, Fate.READ_AGAIN)
    elif not transition.holds(field) and field_losses(release, field, entry):
        yield Verdict(field, Fate.RETYPED)
    elif names := renamings(entry.labels.get(field, {}), release.labels.get(field, {})):
        yield Verdict(field, Fate.RENAMED, reasons=names)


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
    if entry.schema.get(field) == release.schema[field]:
        return
    undone = [loss for loss in losses if _is_undone(transition, loss)]
    doubts = [*undone, *evolution_of(release, field, entry).doubts]
    if not doubts or len(undone) < len(losses):
        return
    # Even an early search, whose result `migrate` may yet change, shortens the one in the switch.
    written = transition.written_names(field) if is_final and transition.runs_migrate else ()
    check = value_check(release, field, doubts)
    problem = transition.lineage.evidence.first_problem(release, field, check, written)
    if problem and (is_final or not transition.runs_migrate):
        yield refused_for_item(field, f"{transition.lineage.name}.{problem}")
    for doubt in doubts:
        if doubt.cause is Cause.NO_MEMBER:
            yield Verdict(doubt.path if "." in doubt.path else field, Fate.RETYPED)


def _unannotated(transition: Transition) -> Iterator[Verdict]:
    """Yield the verdicts on the stored fields to which the class gives no annotation."""
    entry = transition.lineage.entry
    stored = entry.schema_with_removed | entry.history.unannotated if entry.history else {}
    for field, new in transition.release.current.unannotated.items():
        if field in stored and field not in transition.migrated and transition.has_data(field):
            evolution = Evolution({}, {}, ())
            evolution.compare_field(field, stored[field], new)
            losses = evolution.losses + evolution.doubts
            yield _misfit(field, losses) if losses else Verdict(field, Fate.KEPT)


def _inner_paths(transition: Transition, field: str) -> Iterator[Verdict]:
    """Yield the verdicts on the types inside a field that the class declares."""
    release, entry, machine = transition.release, transition.old_entry, transition.lineage.name
    if field not in release.schema:
        return
    evolution = evolution_of(release, field, entry)
    for path in evolution.removed:
        yield _removed(transition, path)
    for path, described in evolution.added.items():
        if path in entry.removed:
            yield Verdict(path, Fate.READ_AGAIN)
        else:
            stated = release.shape.value_types[field].traits.stated
            yield _new(transition, path, described, is_stated_new(last_name(path), stated))
    for path, note in evolution.notes.items():
        fate = _removed(transition, path).fate if path in evolution.removed else Fate.WIDENED
        # No release shares the state with this one after a migration.
        if transition.is_migration:
            yield Verdict(path, fate)
        else:
            reason = (
                f"{machine}.{path} {note}; the running release cannot read such values, in the "
                "rollout or after a rollback"
            )
            yield noted(path, fate, reason)
    for path in (field, *sorted(record_fields(field, release.schema[field]))):
        yield Verdict(path, Fate.KEPT)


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
    if transition.holds(field_of_path(path)):
        return Verdict(path, Fate.UNREAD)
    if not is_timers(transition.old_entry.schema.get(path, {})):
        return Verdict(path, Fate.REMOVED)
    reason = (
        f"{transition.lineage.name}.{path} must stay empty during the rollout: if the running "
        "release sets a timer, upgraded nodes refuse the machine until it has run. Stop setting "
        "them a release earlier"
    )
    return noted(path, Fate.REMOVED, reason)


def _left_behind(transition: Transition, path: str) -> Verdict:
    """The verdict on a path that an earlier release has removed, or that only `drops` names."""
    release, machine = transition.release, transition.lineage.name
    if path in release.dropped:
        return Verdict(path, Fate.DELETED)
    if "." in path or path in release.schema or release is not transition.lineage.newest:
        return Verdict(path, Fate.STILL_UNREAD)

    version = release.version
    reason = (
        f"{machine}.{path} is no longer declared, and its data stay; if no later release "
        f"needs them, give the class version={version + 1} and drops=[{path!r}] to delete "
        f"them, with since={version} and the present class in earlier=[...]. "
        f"Version {version + 1} must not repeat the converters, `migrate` or `drops` of "
        f"version {version}, which have run already"
    )
    reasons = [reason]
    if is_timers(transition.old_entry.removed[path]):  # only a rollback can have removed these
        reasons.append(
            f"the timers in {machine}.{path} do not run while no release declares that field; "
            "those that are overdue by then will run at once"
        )
    return Verdict(path, Fate.STILL_UNREAD, Severity.NOTE, reasons)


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
        advice = "to give it the new one, assign it in a write or in `migrate`"
        yield noted(
            field, Fate.OLD_DEFAULT, f"{name} keeps the default that it has had so far; {advice}"
        )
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
