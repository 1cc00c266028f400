"""Predicts what deploying a program would do, for `pyraft-fast versions`.

A migration may fail on one odd item, and an edited handler is refused while old and new nodes run
side by side. Operators want to know that beforehand. So the new program loads a backup of the
cluster, and we run its real migrations on that copy.

For handlers, we compare the versions that the cluster has *agreed* on in its log with those that
the new program *offers*. For machines, we show the plan of each class that takes over the data
(`machines._versions.planning.plan`), and then read every value with the newest one.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple, cast

from pyraft_fast._commands.upgrades import raise_old_level
from pyraft_fast._output.redaction import without_message
from pyraft_fast._server.upgrades.agreement import Offers, can
from pyraft_fast._server.upgrades.programs import Definitions
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast._store.store import Store
from pyraft_fast._tools.replay.machine_plan import MachinePlan
from pyraft_fast._tools.replay.progress import Progress, counted, ignored
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.planning.plan import ReleasePlan
from pyraft_fast.machines._versions.registry import Registry
from pyraft_fast.machines._versions.serving.lineage import Lineage

DEFINITIONS_SHOWN: Final = 10


class HandlerRollout(NamedTuple):
    """Facts about a rollout that the backup lacks. The mappings have a handler's name as key.

    `running` and `planned` describe the definitions that each handler uses, in the cluster's
    program and in the new one, as checksums by name. With them, a message can name the function
    that was edited.
    """

    is_single_node: bool = False
    running: Mapping[str, Definitions] = {}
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
    store: Store,
    machines: Registry,
    offers: Offers,
    rollout: HandlerRollout | None = None,
    progress: Progress = ignored,
) -> dict[str, list[Any]]:
    """Return the "plan" as data, and the lines "changes", "costs" and "refused".

    `store` holds the backup, and is migrated in place. `machines` has the new program's lineages.
    `offers` has that program's versions of each write command, with the preferred one first.
    """
    changes, refused = _handlers(store, machines, offers, rollout or HandlerRollout())
    found = machine_forecast(store, machines, progress)
    return found | {
        "changes": changes + found["changes"],
        "refused": refused + found["refused"],
    }


def machine_forecast(
    store: Store, machines: Registry, progress: Progress = ignored
) -> dict[str, list[Any]]:
    """The part of `forecast` that concerns machines."""
    raise_old_level(store)
    changes = [f"{name} is not in this program; its data stay" for name in machines.unclaimed()]
    rehearsal = Rehearsal(store, machines, progress)
    rehearsal.run()
    changes += [line for plan in rehearsal.plans for line in plan.lines()]
    # No node would start with these mistakes.
    mistakes = refusal_of_machines(lineage.newest.shape.kind for lineage in machines.in_order())
    return {
        "plan": [plan.as_data() for plan in rehearsal.plans],
        "changes": changes,
        "costs": [*(cost for plan in rehearsal.plans for cost in plan.costs), *rehearsal.costs],
        "warnings": [],  # there are none, but deploy scripts look this key up
        "refused": [
            *dict.fromkeys(rehearsal.failures),
            *(reason for plan in rehearsal.plans for reason in plan.refusals),
            *machines.misfit_timers(),
            *mistakes.splitlines(),
        ],
    }


class Rehearsal:
    """Applies the steps that a leader would log, and keeps the plan of each class on the way."""

    def __init__(self, store: Store, machines: Registry, progress: Progress) -> None:
        self._store = store
        self._progress = progress
        self._machines = machines
        self.plans: list[MachinePlan] = []
        self.costs: list[str] = []
        self.failures: list[str] = []
        self._unfinished: dict[str, MachinePlan] = {}  # the latest of each machine
        self._has_migrated = False

    def run(self) -> None:
        # A `migrate` may fill another machine, so all are compared before any is migrated.
        lineages = self._machines.in_order()
        for lineage in lineages:
            lineage.transaction.follow_level()
            lineage.examine()
            release = lineage.releases.get(lineage.active)
            if release and not (lineage.conflict and lineage.next):
                self._begin(ReleasePlan(lineage, release))
        for lineage in lineages:
            try:
                self._migrate(lineage)
            except CommandError as error:
                self.failures.append(str(error))
                if lineage.next:
                    self._begin(ReleasePlan(lineage, lineage.next))
            else:
                self.failures += _unreadable(lineage, self._progress)
        for plan in self._unfinished.values():
            plan.finish(self._has_migrated)

    def _begin(self, plan: ReleasePlan) -> None:
        """Note the data as a class finds them, which ends the plan of the class before it."""
        name = plan.transition.lineage.name
        if name in self._unfinished:
            self._unfinished[name].finish(self._has_migrated)
        self._unfinished[name] = MachinePlan(plan, self._progress)
        self.plans.append(self._unfinished[name])

    def _migrate(self, lineage: Lineage) -> None:
        """Bring one machine to its newest class. Raises CommandError if a cluster would refuse."""
        is_filling, sent_count = False, 0
        self._progress(f"rehearsing {lineage.name}", 0, 0)
        for words in self._machines.local_entries(lineage):
            action = words[3]  # the words are [command, machine, serial number, action, ...]
            if action in ("load", "fill"):  # their last word has three entries for each item
                sent_count += len(words[-1]) // 3
                self._progress(f"rewriting {lineage.name}: {sent_count:,} items", 0, 0)
            if action in ("switched", "replace"):  # either puts the next version into effect
                plan = cast(Migration, lineage.migration).plan
                self._begin(plan)
                self._has_migrated |= plan.transition.runs_migrate
                if lineage.entry.is_frozen:
                    self.costs.append(f"{lineage.name} is read-only while `migrate` runs")
            elif action == "fill" and not (is_filling or lineage.next):
                is_filling = True  # ask only once, since the answer may take a pass over all items
                # A generated default, such as a random id, would differ in every read until it is
                # stored. `awaits_defaults` says whether an item still lacks one.
                if lineage.newest.awaits_defaults():
                    self.costs.append(
                        f"{lineage.name} has a new field with a generated default, so reads of old "
                        "items wait until it is stored. If they may share one value, use "
                        "`Stored(missing=...)`"
                    )
            self._machines.apply(None, words)  # None takes the place of the node
            raise_old_level(self._store)  # it may have waited for this step


def _unreadable(lineage: Lineage, progress: Progress) -> Iterator[str]:
    """Decode the stored values with the new classes, and name each field in which some fail.

    Comparing schemas does not find everything. For example, if a key's dataclass gets a field with
    `compare=False`, two stored keys may become equal.
    """
    release = lineage.newest
    for field, form in release.shape.value_types.items():
        # `view` is the field's store. It has a table's items under *names* that encode their keys,
        # and any other field under its own name. `raw` returns a value without decoding it.
        view, problems = release.view_of(field), []
        names = [*dict.keys(view.data)] if field in release.tables else [field]
        notes = noting()
        for name in counted(names, f"reading {field}", progress):
            notes.lacks_default = notes.has_unknown = False
            try:
                if (stored := view.committed_value(name)) is not None:
                    value = form.fetch(stored, notes)

                    # `fetch` records in `notes` whether it had to supply a default. If so, filling
                    # has skipped this item. Encoding it raises the reason, such as a default that
                    # does not fit its type: `note: str = None`.
                    if notes.lacks_default:
                        form.keep(value)
            except Exception as error:
                reason = without_message(error) if form.traits.has_secrets else error
                problems.append(f"{name!r:.100}: {reason}")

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


def _handlers(
    store: Store, machines: Registry, offers: Offers, rollout: HandlerRollout
) -> tuple[list[str], list[str]]:
    """The changes to the write handlers, and the writes that would be refused.

    Every node runs a handler, so it is available only while all nodes have one version in common.
    `can` says whether the new program has the agreed version.
    """
    changes, refused = [], []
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
            changes.append(f"{name} is refused already, until all nodes have the same code for it")
        elif not (can(offers[name], handler) or rollout.can_fall_back(name, offers[name])):
            difference, remedy = _explain(name, handler, offers[name][0], rollout)
            if rollout.is_single_node:  # It never runs beside the earlier code.
                changes.append(difference)
            else:
                refused.append(f"{difference}, so it is unavailable during the rollout. {remedy}")
        elif (version := offers[name][0].version) != handler.version:
            changes.append(f"{name} goes from version {handler.version} to {version}")
    return changes, refused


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
