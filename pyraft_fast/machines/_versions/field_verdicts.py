"""The verdicts on the fields that a class takes over without converting or dropping them."""

from collections.abc import Iterator

from pyraft_fast._base.serialization import packb
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._versions.annotation_advice import RENAMED, declaration_apart, last_name
from pyraft_fast.machines._versions.carry_over import is_rollback
from pyraft_fast.machines._versions.compatibility import evolution_of, field_losses, is_timers
from pyraft_fast.machines._versions.evolution import is_stated_new
from pyraft_fast.machines._versions.labels import REDECLARE, renamings
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import TABLE, Type, field_of_path, record_fields
from pyraft_fast.machines._versions.transition import Transition
from pyraft_fast.machines._versions.verdicts import Fate, Severity, Verdict, refused, warned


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
            yield _new(field, release.schema[field], is_stated)
        elif field in entry.schema or field in release.schema:
            yield from _stored_field(transition, field, is_final)
            yield from _inner_paths(transition, field)
        yield from _overruled_default(transition, field)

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
    elif losses := lineage.losses(release, field):
        # A bad release must be possible to undo. Its wider values are then refused one by one.
        if not is_rollback(release, entry):
            yield refused(field, *losses)
        elif is_declared:
            yield Verdict(field, Fate.RETYPED)

    if not is_declared:
        yield _removed(transition, field)
    elif field not in entry.schema:
        yield Verdict(field, Fate.READ_AGAIN)
    elif not transition.holds(field) and field_losses(release, field, entry):
        yield Verdict(field, Fate.RETYPED)
    elif names := renamings(entry.labels.get(field, {}), release.labels.get(field, {})):
        yield Verdict(field, Fate.RENAMED, reasons=names)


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
            yield _new(path, described, is_stated_new(last_name(path), stated))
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
            yield Verdict(path, fate, Severity.NOTE, [reason])
    for path in (field, *sorted(record_fields(field, release.schema[field]))):
        yield Verdict(path, Fate.KEPT)


def _new(path: str, described: Type, is_stated: bool) -> Verdict:
    return Verdict(
        path, Fate.NEW, declaration="" if is_stated else declaration_apart(path, described)
    )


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
    return Verdict(path, Fate.REMOVED, Severity.NOTE, [reason])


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
    return Verdict(path, Fate.STILL_UNREAD, Severity.WARNING, reasons)


def _overruled_default(transition: Transition, field: str) -> Iterator[Verdict]:
    """Warn of a single value that was never set, and whose recorded default overrules the class's.

    If `limit: int = 10` becomes 20, the catalog keeps the 10, so that all nodes read the same.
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
    if form.fetch(own) != form.fetch(kept) and not transition.runs_migrate:
        yield warned(
            field,
            Fate.KEPT,
            f"{transition.lineage.name}.{field} keeps the default that it has had so far; to give "
            "it the new one, assign it in a write or in `migrate`",
        )


def with_remedy(loss: str, release: Release, field: str, stored: Type) -> str:
    """Return `loss` together with the change to the program that would avoid it.

    `stored` is the field's stored type. Some losses come with advice from `evolution`, which we
    recognise by its words, and only add to.
    """
    attribute = release.shape.attribute(field)
    # RENAMED begins the advice to declare a rename. If `minutes` has become `seconds`, that alone
    # would turn 2 minutes into 2 seconds. So we suggest a converter first.
    if field in release.schema and RENAMED in loss:
        convert = f"If its unit or meaning has changed, write a @converts({attribute!r})."
        return loss.replace(RENAMED, f"{convert} {RENAMED}")
    if "Stored(missing=" in loss:
        return f"{loss}, or compute it with a @converts({attribute!r})"
    # These already say what to do: add an annotation, or declare an enum member again.
    if "Stored(" in loss or REDECLARE in loss:
        return loss

    if field not in release.schema:
        dropping = f"delete all of it with drops=[{field!r}]"
        return f"{loss}; declare it again, carry it over with @converts, or {dropping}"
    is_table = field in release.tables
    has_other_keys = is_table and loss.startswith(f"{field}.keys()")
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
