"""Finds the ways in which a class would lose or misread what an earlier one has left behind.

That is more than the values of fields. Waiting timers hold the arguments of old calls, and during a
rollout, old callers still send some. The earlier class may be gone, so we compare with its catalog
`entry`. No function here looks at the data, so losses are reported even for an empty field.
"""

from functools import partial

from pyraft_fast._store.timer_holds import TIMER_FIELDS
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, call_key, checksum
from pyraft_fast.machines._versions.releases.command_schemas import argument_losses, untyped_records
from pyraft_fast.machines._versions.releases.options import layout_losses, recorded_options
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.annotation_advice import Stated, stated_in
from pyraft_fast.machines._versions.schemas.evolution import Evolution
from pyraft_fast.machines._versions.schemas.labels import (
    TAGGED,
    Labels,
    numbered,
    possible_shifts,
    relabelings,
    replacements,
    reuses,
)
from pyraft_fast.machines._versions.schemas.losses import Cause, Loss, strict_losses
from pyraft_fast.machines._versions.schemas.schema import Schema, Type, record_fields


def field_losses(
    release: Release, field: str, entry: CatalogEntry, may_grow: bool = True
) -> list[Loss]:
    """Return why a class cannot use a stored field; empty if it can.

    In this order: the type does not fit, an enum member has another value, values would be
    reshaped, or the number of a removed member is used again.

    Only old logs turn `may_grow` off, which makes even a wider type a loss.
    """
    declared = release.labels.get(field, {})
    return [
        *_type_losses(release, field, entry, may_grow),
        *label_losses(entry, field, entry.labels.get(field, {}), declared),
        *reshapings(release, field, entry),
        *reuses(field, entry.withdrawn_from(field), declared),
    ]


def label_losses(
    entry: CatalogEntry, where: str, old: Labels, new: Labels, verb: str = "stored"
) -> list[Loss]:
    """Return a loss for each name that would, or from level 13 might, stand for other data."""
    certain = relabelings(where, old, new, verb)
    return possible_shifts(where, old, new) if entry.has_options and not certain else certain


def _type_losses(release: Release, field: str, entry: CatalogEntry, may_grow: bool) -> list[Loss]:
    # Old logs use a stricter comparison, which knows nothing of removed fields. It needs a recorded
    # type, so a field that has none goes to `evolution_of` in any case.
    is_old_log = not (may_grow and release.rules.computes_writes)
    if is_old_log and field in entry.schema:
        losses = strict_losses(field, entry.schema[field], release.schema.get(field), may_grow)
        return [loss for loss in losses if not _may_be_same_type(loss, entry)]

    return evolution_of(release, field, entry).losses


def _may_be_same_type(loss: Loss, entry: CatalogEntry) -> bool:
    """Whether only Python may have changed, so that the data must decide.

    On Python 3.10, release 0.8 cannot see through the quotes in `list["Comment"]`. It records such
    a type as opaque, and nothing in the entry tells that from a type that really is.
    """
    return loss.was_opaque and loss.cause is Cause.NARROWED and not entry.has_own_codecs


def evolution_of(release: Release, field: str, entry: CatalogEntry) -> Evolution:
    """How a class has changed a field that an entry describes, or has removed."""
    old = entry.schema.get(field)
    new = release.schema
    stated = stated_of(release, field)
    has_whole_decimals = entry.history is not None
    evolution = Evolution(entry.removed, stated, release.dropped, has_whole_decimals)

    if old is None:  # the field is new, or returns after a removal
        evolution.bring_back(field, new[field])
    elif field in new:
        evolution.compare_field(field, old, new[field])
        evolution.doubt(lambda loss: _may_be_same_type(loss, entry))
    elif release.version != entry.version:  # a migration must convert or drop it
        evolution.lose(field, old)
    else:
        # The field is removed within a version, or renamed. Only timers can take over from timers.
        candidates = release.shape.timers if is_timers(old) else new
        added = {name: new[name] for name in candidates if name not in entry.schema}
        added |= _new_unannotated(release, entry)
        evolution.remove(
            where="", part=field, old=old, added=added, removed_count=len(entry.schema.keys() - new)
        )
        # Timers in a removed field would never fire, so that is a loss too.
        if is_timers(old) and not evolution.losses:
            evolution.lose(field, old)
    return evolution


def stated_of(release: Release, field: str) -> Stated:
    """The annotations inside a field. If it is removed, those of the machine's other fields."""
    form = release.shape.value_types.get(field)
    if form is None:
        return partial(stated_field, release)
    return stated_in(form, field + "[]" * (field in release.tables))


def stated_field(release: Release, field: str) -> str:
    """The attribute of a machine's field, if it has a `Stored(name=...)`, or else ""."""
    return release.shape.stated.get(field, "")


def _new_unannotated(release: Release, entry: CatalogEntry) -> Schema:
    """The fields like `count = 0` that a class adds. A name in capitals is that of a constant."""
    if entry.history is None:
        return {}
    known = {*entry.history.unannotated, *entry.schema}
    own = release.current.unannotated
    return {name: own[name] for name in own if name not in known and not name.isupper()}


def reshapings(release: Release, field: str, entry: CatalogEntry) -> list[Loss]:
    """Return the losses of a field that neither its schema nor its labels show."""
    own = release.current.options.get(field, {})
    layout = layout_losses(field, recorded_options(entry, field, own), own)
    return [*_rewritten_strings(release, field, entry), *layout]


def _rewritten_strings(release: Release, field: str, entry: CatalogEntry) -> list[Loss]:
    """Return a loss for each stored `str` that a class would rewrite.

    `HttpUrl`, for example, adds a "/" to a bare host, although its stored type is "str" too.
    """
    start = field + "[]" * (field in release.tables)
    before = entry.texts.get(field, {})
    finding = "is stored as str, but declared as a type that may change its text"
    return [
        Loss(Cause.REINTERPRETED, start + path, f"{start}{path} {finding}")
        for path, is_plain in release.description.texts.get(field, {}).items()
        if before.get(path) and not is_plain
    ]


def call_losses(release: Release, command: str, entry: CatalogEntry) -> list[Loss]:
    """The first enum member or record that would be misread between two classes' callers."""
    old = numbered(entry.calls.get(command, {}))
    losses = label_losses(entry, command, old, release.description.calls.get(command, {}), "sent")
    recorded = entry.history and entry.history.commands.get(command)
    declared = release.current.commands.get(command)
    if recorded and declared and entry.has_options:
        losses += possible_shifts(command, recorded.answer_labels, declared.answer_labels)
        before = recorded_options(entry, call_key(command), {})
        after = release.current.options.get(call_key(command), {})
        losses += untyped_records(command, recorded, declared, before, after)
    return losses[:1]


def shifted_calls(release: Release, command: str, entry: CatalogEntry) -> list[Loss]:
    """The records in a command's arguments or answer whose fields would change places."""
    old = recorded_options(entry, call_key(command), {})
    return layout_losses(command, old, release.current.options.get(call_key(command), {}))


def is_former_command(release: Release, command: str, entry: CatalogEntry) -> bool:
    """Whether a class gives a command a schema that it has had before, as in a rollback."""
    if entry.history is None or entry.version != release.version:
        return False
    former = entry.history.former_commands.get(command, ())
    return checksum(release.current.commands[command]) in former


def timer_losses(release: Release, command: str, entry: CatalogEntry) -> list[Loss]:
    """Why a class would misread the arguments of the timers that wait for a write."""
    # An argument with a tag is never misread: a type without tags refuses it.
    old = {
        path: {name: stored for name, stored in names.items() if stored != TAGGED}
        for path, names in entry.calls.get(command, {}).items()
    }
    new = release.description.calls.get(command, {})
    where = f"a timer for {command}"
    problems = label_losses(entry, where, old, new) + shifted_calls(release, command, entry)
    problems += reuses(where, entry.withdrawn.get(call_key(command), {}), new)
    if release.version != entry.version:
        # A record that has lost one field and gained another may have gone from euros to cents.
        # Within a version, the timers' table checks for such a rename when it reads the
        # arguments.
        problems += replacements(where, old, new)

    recorded = entry.history and entry.history.commands.get(command)
    declared = release.current.commands.get(command)
    if recorded and declared and not is_former_command(release, command, entry):
        problems += argument_losses(command, recorded, declared, release.shape.methods[command])
    return problems


def is_timers(described: Type) -> bool:
    """Whether a stored field holds timers, judged by the fields of its records."""
    return {*TIMER_FIELDS} <= {path.rpartition(".")[2] for path in record_fields("", described)}
