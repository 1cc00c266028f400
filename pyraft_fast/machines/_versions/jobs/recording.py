"""Works out the catalog entry for a class that all nodes share.

The next release will be checked against this entry, and may have none of today's classes. So the
entry describes the class, and also carries forward what earlier ones have left in the data: removed
fields, the numbers of enum members that were rolled back, and defaults that are not stored yet.

The leader proposes the result of `record` whenever the class in charge is not `is_recorded`, and as
part of each switch.
"""

from copy import deepcopy
from typing import Any, Final

from msgspec.structs import replace

from pyraft_fast._base.serialization import packb
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, call_key, checksum
from pyraft_fast.machines._versions.catalog.history import (
    FORMER_SCHEMAS_MAX,
    MIGRATIONS_MAX,
    UNDOINGS_MAX,
    History,
    Steps,
)
from pyraft_fast.machines._versions.comparing.carry_over import (
    complete_fields,
    first_defaults_of,
    former_integers,
    has_recorded_calls,
    replaced_fields,
    retyped_fields,
)
from pyraft_fast.machines._versions.comparing.compatibility import evolution_of
from pyraft_fast.machines._versions.releases.command_schemas import (
    argument_losses,
    argument_paths,
    count_losses,
)
from pyraft_fast.machines._versions.releases.description import Description
from pyraft_fast.machines._versions.releases.options import other_changes
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.labels import Labels, withdrawn
from pyraft_fast.machines._versions.schemas.schema import (
    Schema,
    alternatives_by_path,
    declared_paths,
    field_of_path,
)
from pyraft_fast.machines._versions.serving.lineage import Lineage

ROLLBACK_TARGETS_MAX: Final = 32


def record(lineage: Lineage, release: Release) -> dict[str, Any]:
    """Return the fields of the `CatalogEntry` that describes a class. This stores nothing."""
    lineage.follow_catalog()
    entry, new = lineage.entry, release.current
    # If `new` replaces a legacy description, it may show records that were never completed.
    complete = sorted(
        name for name in complete_fields(release, entry) if new.schema[name] == entry.schema[name]
    )
    recorded: dict[str, Any] = {
        "version": release.version,
        "schema": new.schema,
        "labels": new.labels,
        "has_own_codecs": True,
        "has_exact_types": _has_exact_types(release),
        "complete": complete,
        "defaults": _encoded_defaults(release, entry),
        "drops": sorted(release.dropped),
        "kinds": release.kinds,
        "stores_secrets": new.stores_secrets,
    }

    if entry.version == release.version:  # no rollback leads back across a migration
        recorded["former"] = _rollback_targets(release, entry)

    # Under a legacy description, a path counts as deleted even if it lies in a type that we could
    # not look into. So when that description is replaced, all paths are deleted again.
    deleted = entry.dropped if new is release.description else []
    # The defaults of a timer's arguments come from its write, and not from the table's type.
    incomplete = {*new.with_defaults} - {*complete, *release.shape.timers}
    return recorded | {
        "removed": _removed(lineage, release),
        "calls": entry.calls | new.calls,  # timers may still wait for earlier classes' commands
        "dropped": sorted(release.dropped.keys() & deleted),
        "secrets": new.secrets,
        "withdrawn": _withdrawn(lineage, release),
        "history": history_of(release, entry),
        "texts": _plain_strings(new, entry),
        "first_defaults": {
            name: first_defaults_of(release, entry, name, new) for name in incomplete
        },
    }


def is_recorded(lineage: Lineage, release: Release) -> bool:
    """Whether the catalog describes this very class. They are compared once for each entry."""
    entry, key = lineage.entry, (release, release.rules)
    if key not in lineage.recorded:
        lineage.recorded[key] = _describes(entry, release)
    return lineage.recorded[key]


def _describes(entry: catalog.CatalogEntry, release: Release) -> bool:
    """This must ask for no more than `record` sets, or the leader would record a class for ever."""
    is_outdated_legacy = release.description is not release.current
    if entry.version != release.version or is_outdated_legacy or entry.schema != release.schema:
        return False

    if not (
        entry.kinds == release.kinds
        and entry.has_exact_types == _has_exact_types(release)
        and entry.drops == sorted(release.dropped)
        and entry.stores_secrets == release.current.stores_secrets
        and has_recorded_calls(release, entry)
        and entry.secrets == release.description.secrets
        and entry.texts == _plain_strings(release.description, entry)
        and entry.history == history_of(release, entry)
    ):
        return False

    # Only the names count, since a recorded default stays when the class changes its own.
    has_defaults = entry.defaults.keys() >= release.shape.defaults.keys()
    # If the class no longer drops a path, the entry must stop listing it as done. Otherwise a
    # later class that drops it again could skip the deletion.
    has_drops = release.dropped.keys() >= {*entry.dropped}
    return has_defaults and has_drops and entry.labels == release.labels


def _has_exact_types(release: Release) -> bool:
    return release.rules.has_exact_types and release.current is release.declared


def new_drops(lineage: Lineage, release: Release) -> list[str]:
    """Return the paths at which stored data may be deleted once this class is recorded.

    A path counts even if the catalog has never had it, since a release on only some nodes may have
    stored that field.
    """
    entry = lineage.entry
    schema = entry.schema_with_removed
    begun = {*entry.drops, *entry.dropped}
    return sorted(
        path
        for path, field in release.dropped.items()
        if path not in begun and field in schema and lineage.holds(field, schema)
    )


def _encoded_defaults(release: Release, entry: CatalogEntry) -> dict[str, bytes]:
    """Return the defaults of the single values. A record among them gains any field it lacks."""
    fields = release.machine._fields
    # A field that the migration drops begins anew, with the class's own default.
    replaced, own = replaced_fields(release, entry), release.written_shape.defaults
    defaults = fields.defaults | {name: own[name] for name in replaced if name in own}
    return {name: packb(fields.forms[name].completed(stored)) for name, stored in defaults.items()}


def _rollback_targets(release: Release, entry: CatalogEntry) -> list[int]:
    """Return the checksums of the classes to which the program can roll back from this one."""
    outgoing = [catalog.checksum([entry.schema, entry.labels])] if entry.schema else []
    targets = [*dict.fromkeys([*entry.former, *outgoing])][-ROLLBACK_TARGETS_MAX:]
    if retyped_fields(release, entry):
        # The class gives an empty field another type. Earlier classes could not read its future
        # values, so no rollback remains. The negative number UNRECORDED is no checksum, and must
        # stay (see `CatalogEntry`).
        return [checksum for checksum in targets if checksum < 0]
    # Two different classes may have the same legacy description. If we kept its checksum while
    # recording one of them, the other would pass for a rollback, and its types would go unchecked.
    return [checksum for checksum in targets if checksum != release.legacy_checksum]


def _plain_strings(description: Description, entry: CatalogEntry) -> dict[str, dict[str, bool]]:
    """Return which strings of a class count as plain `str`, by field and path.

    A class is refused if it gives a plain string a type that may rewrite it, like `HttpUrl`. So
    once a class of this version has had such a type, the string never counts as plain again.
    Otherwise that class could not be deployed again after a rollback.
    """
    known = entry.texts if description.shape.version == entry.version else {}
    return {
        name: {path: own[path] and known.get(name, {}).get(path, True) for path in own}
        for name, own in description.texts.items()
        if own
    }


def _removed(lineage: Lineage, release: Release) -> Schema:
    """The fields whose data stay while a class is in charge that does not declare them."""
    entry = lineage.entry_for(release)
    removed = dict(entry.removed)
    migrated = release.migrated if release.version != entry.version else ()
    schema = entry.schema_with_removed
    # Besides the recorded fields, look at removed ones that this class declares again. Their
    # records may come back with fewer fields than they were stored with.
    for name in sorted(entry.schema.keys() | (schema.keys() & release.schema.keys())):
        if lineage.holds(name, schema):
            removed |= evolution_of(release, name, entry).removed

    # A path leaves the list when it is declared again, or when a migration deals with its field.
    declared = declared_paths(release.schema)
    remaining = {}
    for path, described in removed.items():
        # In a very large type, the new class may know the same data by another path.
        for new_path in release.current.proper_paths(path, removed):
            if new_path not in declared and field_of_path(path) not in migrated:
                remaining[new_path] = described
    return remaining


def _withdrawn(lineage: Lineage, release: Release) -> dict[str, Labels]:
    """The enum members that stored values and timers may have, though this class lacks them."""
    entry = lineage.entry
    schema = entry.schema_with_removed

    # We keep those members, withdrawn earlier or recorded now, whose numbers this class lacks.
    # A field that is empty, or that the migration converts or drops, keeps no old numbers.
    members = {
        name: withdrawn(
            [entry.withdrawn_from(name), entry.labels.get(name, {})],
            release.labels.get(name, {}),
        )
        for name in schema.keys() - replaced_fields(release, entry)
        if lineage.holds(name, schema)
    }

    if release.shape.timers:
        for name, new in (entry.calls | release.description.calls).items():
            before = [entry.withdrawn.get(call_key(name), {}), entry.calls.get(name, {})]
            members[call_key(name)] = withdrawn(before, new)
    return {name: lost for name, lost in members.items() if lost}


def with_new_members(release: Release, entry: CatalogEntry) -> dict[str, Labels]:
    """Return `entry.withdrawn`, plus the members that a class adds to the recorded enums.

    They count as withdrawn from the start, since the class may be rolled back before it is
    recorded. `record` takes them out when all nodes have them.
    """
    old, new = entry.labels, release.labels
    if release.shape.timers:  # they store the arguments of writes, as in `_withdrawn`
        old = old | {call_key(name): labels for name, labels in entry.calls.items()}
        new = new | {call_key(name): labels for name, labels in release.description.calls.items()}

    members = deepcopy(entry.withdrawn)
    for field, recorded in old.items():
        added = withdrawn([new.get(field, {})], recorded)
        # A number keeps its first name. With two, no class would fit the data.
        unclaimed = withdrawn([added], entry.withdrawn.get(field, {}))
        for path in unclaimed.keys() & recorded.keys():
            by_path = members.setdefault(field, {})
            by_path[path] = unclaimed[path] | by_path.get(path, {})
    return members


# The entry's history


def history_of(release: Release, entry: CatalogEntry) -> History | None:
    """Return the history after `release` has taken over from `entry`, or None below level 12.

    For a class that is recorded already, it equals the entry's.
    """
    if not release.rules.records_history:
        return None
    old, new = entry.history or History(), release.current
    migrations = {steps.version: steps for steps in old.migrations}
    if steps := _steps(release, entry, migrations.get(release.version)):
        migrations[release.version] = steps
    history = History(
        migrations=[*migrations.values()][-MIGRATIONS_MAX:],
        commands=new.commands,
        former_commands=_former_commands(release, old) if entry.version == release.version else {},
        unannotated=new.unannotated,
        deleted=sorted({*old.deleted, *release.dropped} - declared_paths(new.schema)),
        integers=former_integers(release, entry),
        display=new.display,
    )
    if not release.rules.records_options:
        return replace(history, migrations=[replace(one, logic={}) for one in history.migrations])

    # Paths that the class lacks keep their options, since their data and timers may stay.
    replaced = replaced_fields(release, entry)
    options = {name: paths for name, paths in (old.options or {}).items() if name not in replaced}
    for name, paths in new.options.items():
        options[name] = options.get(name, {}) | paths
    undoings = _undoings(release, old, history) if entry.version == release.version else []
    arguments = argument_paths(old.commands).union(old.removed_arguments)
    return replace(
        history,
        options=options,
        unique=sorted(new.unique.values()),
        undoings=undoings,
        removed_arguments=sorted(arguments - argument_paths(new.commands)),
    )


def _undoings(release: Release, old: History, new: History) -> list[str]:
    """Return the lines that the earlier classes of this version would have to accept."""
    lines = [*old.undoings]
    for name, paths in (old.options or {}).items():
        own = release.current.options.get(name, {})
        lines += [change.line for change in other_changes(name, own, paths)]
    before, after = old.steps_to(release.version), new.steps_to(release.version)
    if before is not None and before != after:
        lines.append(before.line)
    return [*dict.fromkeys(lines)][-UNDOINGS_MAX:]


def _steps(release: Release, entry: CatalogEntry, known: Steps | None) -> Steps | None:
    """Return the steps that count as run for a class's version, or None if they are unknown."""
    own = release.steps
    if 0 < entry.version < release.version:
        return replace(own, former_types=_former_types(release, entry))
    if known is None:
        # The program may have deleted its steps, and may yet go back to the release that has them.
        return None if own.is_empty else own
    # The plan has accepted further or edited steps, so from now on we compare with those. Release
    # 0.12 keeps the first code, and would record its class again whenever it leads.
    first, last = (known, own) if release.rules.records_options else (own, known)
    return replace(
        known,
        converters=first.converters | last.converters,
        migrate=first.migrate if last.migrate is None else last.migrate,
        drops=sorted({*known.drops, *own.drops}),
        logic=known.logic | own.logic,
    )


def _former_types(release: Release, entry: CatalogEntry) -> dict[str, list[str]]:
    """The old alternatives at the paths whose type a migration's code changes."""
    converters = release.shape.converters
    found: dict[str, list[str]] = {}
    for field in release.schema if release.steps.migrate is not None else converters:
        source = converters[field].source if field in converters else field
        before = alternatives_by_path(field, entry.schema.get(source, {}))
        after = alternatives_by_path(field, release.schema[field])
        found |= {path: old for path, old in before.items() if old and after.get(path, old) != old}
    return found


def _former_commands(release: Release, old: History) -> dict[str, list[int]]:
    """Return the earlier schemas of each command whose arguments mean the same as the class's.

    An internal write may go from euros to cents while no timer waits. Going back is then no less
    of a change, so its list begins anew.
    """
    former = {}
    for name, schema in release.current.commands.items():
        checksums = old.former_commands.get(name, [])
        if (before := old.commands.get(name, schema)) != schema:
            losses = [*count_losses(name, before, schema)]
            if checksum(schema) not in checksums:
                losses += argument_losses(name, before, schema, release.shape.methods[name])
            checksums = [] if losses else [*dict.fromkeys([*checksums, checksum(before)])]
        if checksums:
            former[name] = checksums[-FORMER_SCHEMAS_MAX:]
    return former
