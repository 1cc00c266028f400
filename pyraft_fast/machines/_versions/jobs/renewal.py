"""Moves a state from the types of release 0.11 to those that its class declares, at level 12.

That release records nothing about the inside of a frozendict, and takes some type variables for
`Any`. Their data stay as they are, so only the catalog entry changes.

It also stores an aliased dict as one value. We stop the machine's writes for a moment, load that
value's items into spare stores, and exchange the stores, as after a large `migrate`. The value has
at most 1 MiB.
"""

from collections.abc import Iterator
from typing import Any

import msgspec

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.codecs import Anything, MapCodec
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.migrating.export import in_pages
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.completion import PAGE_BYTES
from pyraft_fast.machines._versions.serving.lineage import Job

type Item = tuple[str, Any, None]  # a name, a stored value, and no deadline


def renew(context: JobContext, release: Release) -> Job:
    """Return the job for a class that all nodes share, and that is recorded with the old types."""
    lineage, fields = context.lineage, release.machine._fields
    whole = sorted(fields.whole_tables)
    yield from context.update_entry(is_frozen=True)

    # The other single values are loaded too, since their store is exchanged as a whole.
    others = [(name, stored, None) for name, stored in fields.data.pairs() if name not in whole]
    contents = {fields.store_name: others} if whole else {}
    for name in whole:
        table = release.declared_tables[name]
        stored = fields.committed_value(name) or fields.defaults[name]
        contents[table.store_name] = [*items_in(table, stored)]
    for store_name, items in contents.items():
        for page in in_pages(iter(items), PAGE_BYTES):
            yield from context.submit("load", store_name, page)
    yield from context.submit("replace", _renewed(lineage.entry, release).encode(), {})


def items_in(table: StoredDict, stored: bytes) -> Iterator[Item]:
    """Yield the items in a dict's data. Their values stay data, and so keep any unknown fields."""
    try:
        items = MapCodec(table.key_form.codec, Anything()).lift(decode(stored), ENCODE)
        for key, data in items.items():
            yield table.key_form.name(key), data if table.form.is_simple else encode(data), None
    except (msgspec.ValidationError, TypeError) as error:
        raise CommandError(f"{table.store_name} cannot become a table: {error}") from None


def _renewed(entry: CatalogEntry, release: Release) -> CatalogEntry:
    """The entry with the declared types. The leader then records and completes the rest."""
    new = release.declared
    changed = {name for name, described in new.schema.items() if entry.schema[name] != described}
    return entry.but(
        has_exact_types=True,
        is_frozen=False,
        problem="",
        schema=new.schema,
        labels=new.labels,
        texts={name: paths for name, paths in entry.texts.items() if name not in changed},
        complete=[name for name in entry.complete if name not in changed],
        first_defaults={
            name: paths for name, paths in entry.first_defaults.items() if name not in changed
        },
        defaults={name: one for name, one in entry.defaults.items() if name in new.shape.fields},
        former=[checksum for checksum in entry.former if checksum < 0],  # no rollback leads back
    )
