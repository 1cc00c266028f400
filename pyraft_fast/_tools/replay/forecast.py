"""Predicts what deploying a program would do, for `pyraft-fast versions`.

A migration may fail on one odd item, and an edited handler is refused while old and new nodes run
side by side, during the *rollout*. Operators want to know that beforehand. So the new program loads
a backup of the cluster, and we run its real migrations on that copy.

For handlers, we compare the versions that the cluster has *agreed* on in its log with those that
the new program *offers*. For machines, the terms are those of `machines._versions`:

    lineage   all versions of one machine that the program has
    release   the class of one such version; `lineage.newest` is the one to be deployed. The data
              are at `lineage.version` (0 if there are none), and migrate to the release
              `lineage.next`, if any. "The running release" is the class that the cluster has now
    shape     the declarations of a release's class. Its `steps` convert fields from the version
              before, and its `drops` name the data to delete
    table     a field that is a dict, whose *items* are stored one by one
    path      a field, or a field inside its values, as in "users[].phone"
    schema    the stored type of each field, as nested dicts
    form      the codec of a field's values: `fetch` decodes one, and `keep` encodes it
    timer     a call that a machine has scheduled, and keeps in a field
    entry     the cluster's record of the machine in its *catalog*: version, schema, removed fields
    to fill   to store a new field's default in the items that were written without it

The *level* is the version of pyraft-fast's own behaviour on which the cluster has agreed.

`Player` calls `forecast` once. That compares the handlers, and then takes each machine through
three stages: compare its class with the catalog, migrate its data, and check the migrated data. The
functions of `advice` yield further warnings, ready to be shown.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.state.agreement import LEVEL_MIN, MACHINES, HandlerVersion
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.upgrades import is_converting
from pyraft_fast._server.upgrades.agreement import Offers, can
from pyraft_fast._server.upgrades.programs import Definitions
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._versions import advice
from pyraft_fast.machines._versions.compatibility import evolution_of, is_timers
from pyraft_fast.machines._versions.labels import renamings
from pyraft_fast.machines._versions.lineage import Lineage
from pyraft_fast.machines._versions.registry import Registry
from pyraft_fast.machines._versions.renames import early_drop_warnings
from pyraft_fast.machines._versions.schema import OPTIONAL, record_fields

DEFINITIONS_SHOWN: Final = 10


class HandlerRollout(NamedTuple):
    """Facts about a rollout that the backup lacks. The mappings have a handler's name as key.

    `running` and `planned` describe the definitions that each handler uses, in the cluster's
    program and in the new one, as checksums by name. With them, a message can name the function
    that was edited.
    """

    is_single_node: bool = False
    running: Mapping[str, Definitions] = {}  # empty if the node runs pyraft-fast before 0.10
    planned: Mapping[str, Definitions] = {}
    stated_versions: Mapping[str, Sequence[int]] = {}  # those that all running nodes declare

    @classmethod
    def of(cls, report: Mapping[str, Any], planned: Mapping[str, Definitions]) -> HandlerRollout:
        """Read the reply to RAFT.VERSIONS."""
        running, stated = report.get("definitions", {}), report.get("stated_versions", {})
        return cls(len(report["nodes"]) == 1, running, planned, stated)

    def can_fall_back(self, name: str, offer: Sequence[HandlerVersion]) -> bool:
        """Whether all running nodes also have one of the offered versions.

        In a rollback from version 2 to 1, they do if they declare `@version(2, earlier={1: ...})`.
        """
        return any(handler.version in self.stated_versions.get(name, ()) for handler in offer)


def forecast(
    store: Store, machines: Registry, offers: Offers, rollout: HandlerRollout | None = None
) -> dict[str, list[str]]:
    """Return lines for the operator, under the keys "changes", "warnings" and "refused".

    `store` holds the backup, and is migrated in place. `machines` has the new program's lineages.
    `offers` has that program's versions of each write command, with the preferred one first.
    """
    changes, warnings, unavailable = _handlers(store, machines, offers, rollout or HandlerRollout())

    # As in a cluster, the level stays as it is while a machine's items are being converted.
    if not is_converting(store):
        _raise_level(store)
    for name in sorted(store.databases.enter(MACHINES).data.keys() - machines.lineages.keys()):
        changes.append(f"{name} is not in this program; its data stay")

    # Migrating overwrites the catalog, so all comparisons with the running release come first.
    # `questions` returns a refusal if the program removes one field and adds another without saying
    # whether that is a rename. `in_order` puts machines last whose migration may need another one.
    questions = machines.questions()
    failures: list[str] = []
    for lineage in machines.in_order():
        if not lineage.entry.version and not lineage.version:
            changes.append(f"{lineage.name} starts empty at version {lineage.newest.version}")
        removals, notes = _evolution(lineage)
        notes += [
            *advice.misread_calls(lineage),
            *_unfilled(lineage),
            *early_drop_warnings(lineage),
        ]
        try:
            _migrate(store, machines, lineage, changes, notes)
        except CommandError as error:
            failures.append(str(error))
        else:
            changes += removals
            warnings += [*notes, *advice.stopped_timers(lineage), *_duplicates(lineage)]
            warnings += _unreadable(lineage)

    # A failure's message has more exact advice than the questions have. Misfit timers are stored
    # calls that the new classes would reject.
    refused = [*unavailable, *(failures or questions), *machines.misfit_timers()]
    return {"changes": changes, "warnings": warnings, "refused": refused}


def _raise_level(store: Store) -> None:
    """Bring an old backup to the lowest level of built-in behaviour at which new writes run."""
    store.agree(store.agreement._replace(level=max(store.level, LEVEL_MIN)))


def _migrate(
    store: Store, machines: Registry, lineage: Lineage, changes: list[str], warnings: list[str]
) -> None:
    """Apply the commands that a leader would log for one machine, and add to both lists.

    Raises CommandError if a cluster would refuse the release.
    """
    # `local_entries` derives each command from the current state, so we must apply one before we
    # take the next. We describe a step before applying it, while the old version is still there.
    is_filling = False
    for words in machines.local_entries(lineage):
        step = words[3]  # the words are [command, machine, serial number, step, ...]
        if step in ("switched", "replace"):  # either puts the next version into effect
            _raise_level(store)
            changes += _migration(lineage)
            warnings += advice.unconverted(lineage.next or lineage.newest)
        elif step == "fill" and not (is_filling or lineage.next):
            is_filling = True  # ask only once, since the answer may take a pass over all items
            # A generated default, such as a random id, would differ in every read until it is
            # stored. `awaits_defaults` says whether an item still lacks one.
            if lineage.newest.awaits_defaults():
                warnings.append(
                    f"{lineage.name} has a new field with a generated default, so reads of old "
                    "items wait until it is stored. If they may share one value, use "
                    "`Stored(missing=...)`"
                )
        machines.apply(None, words)  # None takes the place of the node


def _evolution(lineage: Lineage) -> tuple[list[str], list[str]]:
    """Compare a machine's newest release with the catalog. Return the changes and the warnings.

    The changes are removed and renamed fields. A field that is merely removed from its class keeps
    its data. They are deleted only if the class also names it in `drops`.

    `entry.removed` has the paths that earlier releases have removed, and whose data remain.
    `release.dropped` has the paths inside values that `drops` names. `evolution_of` compares
    one field's types. It lists the paths that are `removed` now, and has `notes` on new kinds of
    values that the old class cannot read.
    """
    entry, release, name = lineage.entry, lineage.newest, lineage.name
    # The fields to compare. There are none if the version number changes.
    fields = entry.schema if entry.version == release.version else ()
    found = [evolution_of(release, field, entry) for field in fields]
    removed = [path for one in found for path in one.removed]

    # A new version is not compared field by field, but its `drops` delete data all the same.
    if not fields:
        stored = {path for pair in entry.schema.items() for path in record_fields(*pair)}
        removed = sorted(release.dropped.keys() & (stored - entry.removed.keys()))

    removals = [
        f"deletes {name}.{path}" for path in (*entry.removed, *removed) if path in release.dropped
    ]
    removals += [
        f"removes {name}.{path}; its data stay" for path in removed if path not in release.dropped
    ]

    unknown_drops = release.dropped.keys() - {*entry.removed, *removed}
    notes = [
        f"drops names {path}, but {name} knows no removed field there. It is misspelled, or "
        "deleted already, or from a release that was rolled back before all nodes had it"
        for path in sorted(unknown_drops)
    ]
    notes += [
        f"{name}.{field} must stay empty during the rollout: if the running release sets a timer, "
        "upgraded nodes refuse the machine until it has run. Stop setting them a release earlier"
        for field in fields
        if field not in release.schema and is_timers(entry.schema[field])
    ]
    removals += [
        f"renames {renaming} in {name}.{field}"
        for field, old in entry.labels.items()
        # Labels map the names of enum members and attributes to what is stored for them, as in
        # {"PAID": "2"}. We do not compare them for a field that a new version converts.
        if field not in release.shape.converters or fields
        for renaming in renamings(old, release.labels.get(field, {}))
    ]

    return removals, notes + [
        f"{name}.{note}; the running release cannot read such values, in the rollout or after a "
        "rollback"
        for one in found
        for note in one.notes
    ]


def _unfilled(lineage: Lineage) -> Iterator[str]:
    """Warn of each field whose old items the running release has not finished filling.

    `entry.complete` lists the fields in which all defaults are known to be stored.
    """
    entry = lineage.entry
    for name in sorted(entry.schema.keys() & {*lineage.newest.with_defaults} - {*entry.complete}):
        # In a schema, the name of a field with a default ends in "?" (OPTIONAL). Searching the repr
        # finds one at any depth. Without one, or without data, there is nothing to fill.
        if f"{OPTIONAL}':" in repr(entry.schema[name]) and lineage.holds(name, entry.schema):
            yield (
                f"{lineage.name}.{name} is still being filled with the running release's defaults. "
                "If this one changes a default, wait for that to end, or old items may get it"
            )


def _unreadable(lineage: Lineage) -> Iterator[str]:
    """Decode the stored values with the new classes, and warn of each field in which some fail.

    Comparing schemas does not find everything. For example, if a key's dataclass gets a field with
    `compare=False`, two stored keys may become equal.
    """
    release = lineage.newest
    for field, form in release.shape.value_forms.items():
        # `view` is the field's store. It has a table's items under *names* that encode their keys,
        # and any other field under its own name. `raw` returns a value without decoding it.
        view, problems = release.view_of(field), []
        names = [*dict.keys(view.data)] if field in release.tables else [field]
        for name in () if form.is_simple else names:  # simple values are stored as they are
            try:
                if (stored := view.committed_value(name)) is not None:
                    value = form.fetch(stored, notes := noting())

                    # `fetch` records in `notes` whether it had to supply a default. If so, filling
                    # has skipped this item. Encoding it raises the reason, such as a default that
                    # does not fit its type: `note: str = None`.
                    if notes.lacks_default:
                        form.keep(value)
            except Exception as error:
                problems.append(f"{name!r:.100}: {error}")

        # A table has `spellings` if equal keys can be stored under different names, like the
        # Decimals 10.5 and 10.50. Such keys share one canonical name.
        if field in release.tables and (table := release.tables[field]).spellings is not None:
            with suppress(TypeError, ValueError):  # an old key may be invalid now, like NaN
                keys = Counter(table.key_form.canonical(table.key_of(name)) for name in names)
                problems += [f"{key:.100}: several keys equal it" for key in keys if keys[key] > 1]

        if problems:
            yield (
                f"this program cannot use {len(problems):,} of the values in {lineage.name}."
                f"{field}, such as {problems[0]}"
            )


def _duplicates(lineage: Lineage) -> Iterator[str]:
    """Warn of each unique index that the stored items violate already."""
    machine, transaction = lineage.newest.machine, lineage.transaction
    for name in (name for name, index in lineage.newest.shape.indexes.items() if index.unique):
        # An index can be read only inside a command. The flags begin a write that may not block.
        transaction.begin(name, True, False)
        try:
            # Each pair has two items with the same indexed value.
            pairs = [*vars(machine)[name]._binding.duplicates()]
        finally:
            transaction.end()
        if pairs:
            yield (
                f"{lineage.name}.{name} is unique, but {len(pairs):,} items repeat another, such "
                f"as {pairs[0][0]!r:.100} and {pairs[0][1]!r:.100}; they stay"
            )


def _handlers(
    store: Store, machines: Registry, offers: Offers, rollout: HandlerRollout
) -> tuple[list[str], list[str], list[str]]:
    """The changes to the write handlers, the warnings, and the writes that would be refused.

    Every node runs a handler, so it is available only while all nodes have one version in common.
    `can` says whether the new program has the agreed version.
    """
    changes, warnings, refused = [], [], []
    agreed = store.agreement.commands
    for name in sorted(agreed.keys() | offers.keys()):
        handler = agreed.get(name)
        if name not in offers:
            changes.append(f"{name} is removed")
        elif machines.machine_of(name):
            continue  # only one node runs a machine's write, so nodes need not have the same code
        elif handler is None:
            changes.append(f"{name} is new, and can be called once all nodes have it")
        elif not isinstance(handler, HandlerVersion):
            # In place of a version, the agreement names the nodes that lack the handler's code.
            warnings.append(f"{name} is refused already, until all nodes have the same code for it")
        elif not (can(offers[name], handler) or rollout.can_fall_back(name, offers[name])):
            difference, remedy = _explain(name, handler, offers[name][0], rollout)
            if rollout.is_single_node:  # It never runs beside the earlier code.
                changes.append(difference)
            else:
                refused.append(f"{difference}, so it is unavailable during the rollout. {remedy}")
        elif (version := offers[name][0].version) != handler.version:
            changes.append(f"{name} goes from version {handler.version} to {version}")
    return changes, warnings, refused


def _explain(
    name: str, old: HandlerVersion, new: HandlerVersion, rollout: HandlerRollout
) -> tuple[str, str]:
    """Say why the new program cannot run the agreed version of a handler, and what to do."""
    if new.version != old.version:
        difference = f"{name} has version {new.version}, and lacks version {old.version}"
        if new.version > old.version:
            return difference, f"Keep the running code in earlier={{{old.version}: ...}}"
        return difference, (
            f"Give it @raft.version({old.version + 1}), and keep the running code in "
            f"earlier={{{old.version}: ...}}"
        )

    difference = f"{name} has other code"
    if running := rollout.running.get(name):
        planned = rollout.planned.get(name, {})
        edited = sorted({definition for definition, _ in running.items() ^ planned.items()})
        if len(edited) > DEFINITIONS_SHOWN:
            edited[DEFINITIONS_SHOWN:] = [f"{len(edited) - DEFINITIONS_SHOWN} more"]
        difference += f" (it differs in {', '.join(edited)})" if edited else ""
    return difference, (
        "If it still changes the data in the same way, give it @raft.version(1). Otherwise keep "
        "the running code too, with @raft.version(2, earlier={1: ...})"
    )


def _migration(lineage: Lineage) -> Iterator[str]:
    """Describe the migration that a machine is about to complete, one line for each step."""
    new, old = lineage.next or lineage.newest, lineage.releases.get(lineage.version)
    yield f"{lineage.name} migrates from version {lineage.version} to {new.version}"
    for name, step in new.shape.converters.items():
        target = f" to {name}, and leaves it empty" if name != step.source else ""
        yield f"  converts {step.source}{target}"
    for name in new.shape.drops:
        yield f"  deletes {name} with all its data"
    if new.runs_migrate(lineage.version):
        yield "  runs `migrate`" + (
            ", and is read-only meanwhile" if lineage.entry.is_frozen else ""
        )
    for name in sorted(old.methods.keys() - new.methods.keys()) if old else ():
        yield f"  removes the command {name}"
