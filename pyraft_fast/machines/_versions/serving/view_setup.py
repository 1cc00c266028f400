"""Tells the views of a class how to treat values that other classes have stored.

Commands cannot afford to compare their class with the catalog. So whenever a machine's entry
changes, we work out what it means for each view, and leave the result in the view's attributes:

- `is_incomplete`: an item may lack a generated default, and a read that meets one gets TryAgain.
- `defaults` and `first_defaults` give missing values the default that they have had so far.
- `conversion` finds an item's converted value while the store still has the old one.
- After an int has become a Decimal, whole numbers are still stored as ints.
- `may_drop`: writes delete the records' fields that `drops` names.
- `retyped` has the empty fields whose type this class changes. Writes to them get TryAgain until
  the class is recorded, since other nodes could not read the values.
"""

from typing import Any

from pyraft_fast._base.serialization import unpackb
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, common_spelling
from pyraft_fast.machines._versions.comparing.carry_over import (
    complete_fields,
    first_defaults_of,
    former_integers,
    kept_fields,
    retyped_fields,
)
from pyraft_fast.machines._versions.comparing.compatibility import field_losses
from pyraft_fast.machines._versions.releases.first_defaults import FirstDefaults
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import record_fields
from pyraft_fast.machines._versions.serving.conversion import Conversion


def set_up_views(release: Release, entry: CatalogEntry) -> None:
    """Set the defaults, conversions and `may_drop` of a class's views."""
    _set_up_defaults(release, entry)
    _set_up_integers(release, entry)

    for name, table in release.tables.items():
        if release.version != entry.version or name not in entry.converting:
            table.conversion = None
        elif entry.is_computed:  # otherwise it is from an old log, and `Lineage` resumes it
            table.conversion = Conversion(table)

    may_drop = _may_drop(release, entry)
    for view in release.views:
        view.may_drop = may_drop


def block_retyped_fields(release: Release, entry: CatalogEntry) -> None:
    """Set `retyped`, for the class in charge. A table's store name stands for all of its items."""
    retyped = retyped_fields(release, entry)
    release.machine._fields.retyped = retyped - release.tables.keys()
    for name, table in release.tables.items():
        table.retyped = {table.store_name} if name in retyped else set()


def _set_up_integers(release: Release, entry: CatalogEntry) -> None:
    """Keep whole numbers readable for the class with `int`, in the rollout and after a rollback."""
    paths = {*map(common_spelling, former_integers(release, entry))}
    for path, codec in release.decimals:
        codec.store_integers(path in paths)


def _set_up_defaults(release: Release, entry: CatalogEntry) -> None:
    """Tell a class's stores which defaults apply, and where generated ones may be missing."""
    fields = release.machine._fields
    # A single value that was never assigned reads as its entry in `defaults`. These are
    # encoded, so they come from `written_shape`, the class with this level's encodings.
    fields.defaults = release.written_shape.defaults | _kept_defaults(release, entry)
    _set_up_first_defaults(release, entry)

    lacking = set(release.with_generated) - complete_fields(release, entry)
    # All single values share one view, and so one flag.
    fields.is_incomplete = bool(lacking - release.tables.keys())
    for name, table in release.tables.items():
        table.is_incomplete = name in lacking


def _kept_defaults(release: Release, entry: CatalogEntry) -> dict[str, Any]:
    """Return the recorded defaults of single values, which overrule those of the class.

    If `limit: int = 10` was never assigned, it must not become 20 on the upgraded nodes alone.
    """
    defaults = entry.defaults
    if not defaults:
        return {}
    # A field that the class converts or cannot read does not keep its recorded default. One that
    # it drops does until the switch, since `migrate` may copy its value.
    dropped = {*release.shape.drops} & release.schema.keys() & entry.schema.keys()
    names = kept_fields(release, entry)
    names |= {name for name in dropped if not field_losses(release, name, entry)}
    if release.rules.has_exact_types:
        names -= release.shape.constants
    kept = {name: unpackb(default) for name, default in defaults.items() if name in names}
    # If a `str` has become an enum, its old default may be no member.
    forms = release.shape.fields
    retyped = {
        name for name in kept if name in forms and entry.schema[name] != release.schema[name]
    }
    return {
        name: kept[name]
        for name in kept
        if name not in retyped or forms[name].can_fetch(kept[name])
    }


def _set_up_first_defaults(release: Release, entry: CatalogEntry) -> None:
    """Give a `FirstDefaults` to each store whose class has changed a default not yet stored."""
    before = [(table, table.first_defaults) for table in release.tables.values()]
    for view in release.views:
        view.first_defaults = None
    for field in entry.first_defaults.keys() & release.with_defaults:
        first = first_defaults_of(release, entry, field, release.description)
        changed = first.items() - release.description.defaults[field].items()
        if changed:
            view = release.view_of(field)
            view.first_defaults = view.first_defaults or FirstDefaults()
            view.first_defaults.add(view.form_of(field), dict(changed))

    # A node that replays its log may have indexed the items by the defaults of its own class.
    for table, first_defaults in before:
        if table.first_defaults != first_defaults:
            for watcher in table.watchers:
                if watcher.table is table:
                    watcher.restart()


def _may_drop(release: Release, entry: CatalogEntry) -> bool:
    """Whether the writes of a class delete the removed fields that it names in `drops`.

    The leader deletes them in one pass over the items. Writes must delete them too, or one
    could copy such a field into an item that the pass has already visited.

    But a release on only some nodes may be rolled back. So writes begin only when the catalog
    has these `drops`, which shows that all nodes have them. Below level 10, it records no
    `drops`, so we wait until its schema no longer has the fields.
    """
    # With no paths to drop, or no recorded class to roll back to, we need not wait.
    if not (release.dropped and entry.schema):
        return True
    if release.rules.records_drops:
        return release.dropped.keys() <= {*entry.drops, *entry.dropped}
    declared = (path for pair in entry.schema.items() for path in record_fields(*pair))
    return release.dropped.keys().isdisjoint(declared)
