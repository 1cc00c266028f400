"""Works out the `History` with which a class is recorded."""

from msgspec.structs import replace

from pyraft_fast.machines._versions.carry_over import former_integers
from pyraft_fast.machines._versions.catalog import CatalogEntry, checksum
from pyraft_fast.machines._versions.command_schemas import argument_losses, count_losses
from pyraft_fast.machines._versions.history import (
    FORMER_SCHEMAS_MAX,
    MIGRATIONS_MAX,
    History,
    Steps,
)
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import alternatives_by_path, declared_paths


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
    return History(
        migrations=[*migrations.values()][-MIGRATIONS_MAX:],
        commands=new.commands,
        former_commands=_former_commands(release, old) if entry.version == release.version else {},
        unannotated=new.unannotated,
        deleted=sorted({*old.deleted, *release.dropped} - declared_paths(new.schema)),
        integers=former_integers(release, entry),
        display=new.display,
    )


def _steps(release: Release, entry: CatalogEntry, known: Steps | None) -> Steps | None:
    """Return the steps that count as run for a class's version, or None if they are unknown."""
    own = release.steps
    if 0 < entry.version < release.version:
        return replace(own, former_types=_former_types(release, entry))
    if known is None:
        # The program may have deleted its steps, and may yet go back to the release that has them.
        return None if own.is_empty else own
    # The plan has accepted further steps only if they had nothing to do.
    return replace(
        known,
        converters=own.converters | known.converters,
        migrate=own.migrate if known.migrate is None else known.migrate,
        drops=sorted({*known.drops, *own.drops}),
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
