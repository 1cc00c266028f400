"""Tells which facts in a catalog entry still hold for another class than the recorded one.

Suppose the entry says that all `orders` have their defaults stored. That remains true for a class
which only adds a dict, but not for one which adds a field to `Order`, or converts `orders`. A node
needs such answers to read the data with its own class, and the leader to record that class.
"""

from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.comparing.compatibility import field_losses, reshapings
from pyraft_fast.machines._versions.releases.description import Description
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import alternatives_by_path


def kept_fields(release: Release, entry: CatalogEntry) -> set[str]:
    """The recorded fields that a class can read as they are, and neither converts nor drops."""
    names = entry.schema.keys() - replaced_fields(release, entry)
    return {
        name for name in names & release.schema.keys() if not field_losses(release, name, entry)
    }


def replaced_fields(release: Release, entry: CatalogEntry) -> list[str]:
    """The fields that the migration to a class fills by a converter, or drops.

    Unlike `Release.migrated`, this leaves out a field that is only a converter's source. It is
    empty for a class of the entry's version, which has no migration left to run.
    """
    shape = release.shape
    return [*shape.converters, *shape.drops] if release.version != entry.version else []


def complete_fields(release: Release, entry: CatalogEntry) -> set[str]:
    """The fields whose values are known to lack none of the defaults of a class.

    `entry.complete` holds only for the recorded types. A class with another type for a field
    may have added defaults to it.
    """
    names = kept_fields(release, entry).intersection(entry.complete) if entry.complete else set()
    # A timer stores a command's arguments. If the commands have changed, the records among
    # those arguments may lack new fields, although the schema of the timers' table is the same.
    if not has_recorded_calls(release, entry):
        names -= release.shape.timers.keys()
    return {name for name in names if entry.schema[name] == release.schema[name]}


def has_recorded_calls(release: Release, entry: CatalogEntry) -> bool:
    """Whether the catalog has the labels of all of a class's commands.

    It may have more, since timers that other releases have set may still be waiting.
    """
    return release.description.calls.items() <= entry.calls.items()


def first_defaults_of(
    release: Release, entry: CatalogEntry, field: str, description: Description
) -> dict[str, bytes]:
    """Return the first defaults of a field's records, by path.

    The recorded ones apply if the field is among `kept_fields`. All others come from `description`.
    That is `release.description`, unless the leader is replacing a legacy entry, and so passes the
    class's current description.
    """
    first = entry.first_defaults.get(field, {})
    if first and field not in kept_fields(release, entry):
        first = {}
    return {path: first.get(path, own) for path, own in description.defaults[field].items()}


def former_integers(release: Release, entry: CatalogEntry) -> list[str]:
    """The paths at which a class has a Decimal, and an earlier one of its version had an int.

    Below level 12 there are none, since a handler's call must store the bytes of release 0.11.
    """
    if entry.history is None or entry.version != release.version or not release.decimals:
        return []
    paths = []
    for field in entry.schema.keys() & release.schema.keys():
        before = alternatives_by_path(field, entry.schema[field])
        for path, after in alternatives_by_path(field, release.schema[field]).items():
            was_int = "int" in before.get(path, ()) and "Decimal" not in before[path]
            if (was_int or path in entry.history.integers) and {*after} - {"None"} == {"Decimal"}:
                paths.append(path)
    return sorted(paths)


def retyped_fields(release: Release, entry: CatalogEntry) -> set[str]:
    """The fields to which a new class of the same version gives an incompatible type.

    That is allowed while they are empty, which the plan checks. Writes to them get TryAgain
    until the class is recorded. The result is empty for another version, whose migration checks the
    types, and for a rollback, whose values the recorded class can read.
    """
    if entry.version != release.version or is_rollback(release, entry):
        return set()
    names = entry.schema.keys() & release.schema.keys()
    return {name for name in names if field_losses(release, name, entry)}


def is_rollback(release: Release, entry: CatalogEntry) -> bool:
    """Whether a class has been recorded before, so that deploying it is a rollback."""
    if not entry.former:
        return False
    # A class that changes `str` into `HttpUrl`, or gives an array a tag, keeps its checksum. It
    # would read the stored values differently, and so is no rollback.
    if any(reshapings(release, name, entry) for name in release.description.texts):
        return False
    return release.description.checksum in entry.former or release.legacy_checksum in entry.former
