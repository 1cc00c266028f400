"""Notices a release that removes one field and adds another, and asks whether it is a rename.

Suppose `title` vanishes and `headline` appears. If the author meant to rename or move the field,
every headline would seem empty. `evolution` refuses the release if both fields are in the same
class, and the new one could hold the old data or shares a word with the old name. This module
covers all other pairs, even across machines. Those are often unrelated, so it only produces a
message. The node logs that, and the check of a release reports it.

The program can settle the question in three ways:

- `Stored(name="title")` on `headline` declares a rename, so no stored field is removed or added.
- `Stored(name="headline")`, with the field's own name, declares that it is unrelated.
- `drops` declares that the titles are no longer wanted. But its author may count on an earlier
  release to have copied them, which these data have skipped. So `early_drop_warnings` still warns.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from pyraft_fast._commands.state.agreement import MACHINES
from pyraft_fast._commands.state.databases import Databases
from pyraft_fast._commands.state.store import Store
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._versions import catalog
from pyraft_fast.machines._versions.annotation_advice import KEEP_LIMITS, declaration_apart
from pyraft_fast.machines._versions.carry_over import is_rollback
from pyraft_fast.machines._versions.compatibility import evolution_of
from pyraft_fast.machines._versions.evolution import is_stated_new
from pyraft_fast.machines._versions.lineage import Lineage
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import Type

NAMES_SHOWN: Final = 5


def open_questions(databases: Databases[Store], lineages: Mapping[str, Lineage]) -> list[str]:
    """The question that a program has yet to answer about the stored fields, if there is one."""
    removed: list[str] = []  # paths that begin with their machine, as in "blog.posts[].title"
    added: dict[str, Type] = {}
    for lineage in lineages.values():
        release = _changed_release(lineage)
        if release is not None:
            kept = (path for path in _removed(lineage, release) if path not in release.dropped)
            removed += [f"{lineage.name}.{path}" for path in kept]
            added.update(_added(lineage, release))

    # The program may also have lost a whole machine. The catalog keeps its entry, so we would ask
    # about it in every later release. Its fields therefore count as removed only if this release
    # adds a field of the same name to another machine, which looks like a move.
    added_fields = {path.partition(".")[2] for path in added}
    for name in sorted(databases.enter(MACHINES).data.keys() - lineages.keys()):
        if any(store.data for store in catalog.stores_of(databases, name)):
            fields = catalog.entry_of(databases, name).schema
            removed += [f"{name}.{field}" for field in fields if field in added_fields]

    if not (removed and added):
        return []
    # `declaration_apart` gives a line like `headline: Annotated[str, Stored(name="headline")]`.
    example = min(added)
    return [
        f"this release removes {_listed(removed)} and adds {_listed([*added])}, and no data are "
        "carried over. If they are unrelated, say so for each new field, as in "
        f"`{declaration_apart(example, added[example])}`{KEEP_LIMITS}, or delete the old data with "
        "`drops`. To keep the data, declare the old field again where it was. Another machine can "
        "use it through `self.other`, and a migration can convert or copy it"
    ]


def early_drop_warnings(lineage: Lineage) -> Iterator[str]:
    """Yield a warning if the class in charge drops a field while it adds an unexplained one.

    Release 2 adds `cents` and fills it, and release 3 drops `euros`. On a backup of release 1, that
    deletes the only prices. We cannot refuse it, because a release that replaces a field with an
    unrelated one looks the same, and a published manual tells programs to do that.
    """
    release = lineage.releases.get(lineage.version)
    if release is None or lineage.conflict:
        return
    if not release.dropped or release.schema == lineage.entry.schema:
        return

    dropped = [path for path in _removed(lineage, release) if path in release.dropped]
    added = dict(_added(lineage, release))
    if not (dropped and added):
        return
    example = min(added)
    yield (
        f"this release deletes {_listed(dropped)} from {lineage.name}, but these data have never "
        f"had {_listed([*added])}. If an earlier release fills the new fields from the old ones, "
        "it must run first. If they are unrelated, say so for each new field, as in "
        f"`{declaration_apart(example, added[example])}`{KEEP_LIMITS}"
    )


def _changed_release(lineage: Lineage) -> Release | None:
    """The class that is about to take over, unless there is nothing to ask about it."""
    release = lineage.next or lineage.releases.get(lineage.active)
    # A class with a `conflict` is refused anyway, with a message of its own.
    if release is None or lineage.conflict or _is_ready_made(release):
        return None
    # A rollback only brings back the fields of an earlier class.
    if release.schema == lineage.entry.schema or is_rollback(release, lineage.entry):
        return None
    if lineage.awaited() or (lineage.next and release.runs_migrate(lineage.version)):
        # A pending `migrate` may copy the data into the new fields. `awaited()` covers the case in
        # which this machine is new, and the `migrate` belongs to another machine.
        return None
    return release


def _is_ready_made(release: Release) -> bool:
    """Whether pyraft-fast declares the fields, so that a program cannot annotate them.

    This is also True for a program's subclass of a ready-made machine, even if it adds fields.
    """
    bases = [cls for cls in release.shape.kind.__mro__ if cls is not Machine]
    return any(cls.__module__.startswith("pyraft_fast.") for cls in bases)


def _removed(lineage: Lineage, release: Release) -> Iterator[str]:
    """Yield the paths that the class no longer declares, unless its migration handles them."""
    entry = lineage.entry
    for field in entry.schema:
        if _is_migrated(lineage, release, field) or not lineage.holds(field, entry.schema):
            continue
        yield from evolution_of(release, field, entry).removed


def _added(lineage: Lineage, release: Release) -> Iterator[tuple[str, Type]]:
    """Yield the path and type of each new field, unless the class says where it comes from."""
    entry = lineage.entry
    for field, described in release.schema.items():
        if _is_migrated(lineage, release, field):
            continue
        if field in entry.schema:
            for path, inner in evolution_of(release, field, entry).added.items():
                yield f"{lineage.name}.{path}", inner
        # A removed field that is declared again gets its own data back, so it is not new.
        elif field not in entry.removed and not is_stated_new(field, release.shape.stated):
            yield f"{lineage.name}.{field}", described


def _is_migrated(lineage: Lineage, release: Release, field: str) -> bool:
    """Whether a pending migration handles a field. A class keeps its converters after they ran."""
    return release.version != lineage.entry.version and field in release.migrated


def _listed(paths: list[str]) -> str:
    shown = ", ".join(sorted(paths)[:NAMES_SHOWN])
    return shown if len(paths) <= NAMES_SHOWN else f"{shown} and others"
