"""The entry point to this package: the versions of all machines of one node.

The serving code knows only the interface `MachineVersions`. Through it, a node announces its
classes, drives migrations while it leads, applies their steps, reads timers and builds reports. The
registry passes each request on to the machine or module that it concerns.

Machines are registered with `add`. `attach` follows when the node starts serving, and must precede
`drive`, `is_due`, `needing` and `report`.
"""

from collections.abc import Callable, Container, Iterator
from typing import Any

from msgspec.structs import replace

from pyraft_fast._commands.upgrades import (
    COMPUTED_STEP,
    MIGRATE,
    MachineOffer,
    MachineVersions,
    MigrationHost,
    NodeOffers,
)
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.computed import Executor
from pyraft_fast._store.kinds import Kinds
from pyraft_fast._store.results import unpack_result
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.history import History
from pyraft_fast.machines._versions.comparing.verdicts import Conflict
from pyraft_fast.machines._versions.jobs.driver import MigrationDriver
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.jobs.local import local_entries
from pyraft_fast.machines._versions.jobs.recording import is_recorded
from pyraft_fast.machines._versions.planning.plan import conflict_of
from pyraft_fast.machines._versions.planning.rename_verdicts import keeping_name
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.default_writer import DefaultWriter
from pyraft_fast.machines._versions.serving.lineage import INTERNAL_MACHINES, Lineage, OldLogs
from pyraft_fast.machines._versions.serving.outlines import Outlines
from pyraft_fast.machines._versions.serving.steps import MigrationSteps, Step
from pyraft_fast.machines._versions.serving.timer_reads import TimerReader
from pyraft_fast.machines._versions.status import VersionStatus


class Registry(MachineVersions):
    """Holds the lineage and the migration driver of each machine."""

    def __init__(
        self, transaction: MachineTransaction, executor: Executor, old_logs: OldLogs
    ) -> None:
        self.executor = executor
        self._transaction = transaction
        self._old_logs = old_logs
        self.lineages: dict[str, Lineage] = {}
        # During a rollout, this tells the leader if a node with a newer class should run a write.
        self.releases: Outlines = Outlines(lambda: self.lineages, executor.schema_checksums)
        self._timers = TimerReader(transaction, lambda: self.lineages)
        self._owners: dict[str, Lineage] = {}  # by command
        self._drivers: dict[str, MigrationDriver] = {}
        self._has_versions = False  # whether any class has a version above 1
        # Whether `drive` starts jobs. A test cluster turns it off, and uses `local_entries`.
        self.is_driven = True
        self.is_copy = False  # see `read_only`

    def add(self, lineage: Lineage) -> None:
        """Register a machine. The dicts are replaced, since the serving thread may walk them."""
        names = [name for release in lineage.releases.values() for name in release.methods]
        self.lineages = {**self.lineages, lineage.name: lineage}
        self._has_versions |= lineage.newest.version > 1
        self._owners = {**self._owners, **dict.fromkeys(names, lineage)}

    def attach(self, cluster: MigrationHost) -> None:
        """Connect to a node that starts serving."""
        self.cluster = cluster
        self._transaction.write_defaults_with(DefaultWriter(cluster))
        # Each command gets a copy of this thread's decimal context, whichever thread runs it.
        self._transaction.adopt_decimals()
        self._drivers = {}

    def read_only(self) -> None:
        """Declare the data a copy for a report, whose class may well have only some of the fields.

        No caller or timer reaches such a class, and nothing that it leaves out is lost.
        """
        self.is_copy = True

    def _driver(self, lineage: Lineage) -> MigrationDriver:
        if lineage.name not in self._drivers:
            self._drivers[lineage.name] = MigrationDriver(
                JobContext(lineage, self.cluster, self.executor),
                lambda: map(self._driver, self.lineages.values()),
                self._migrate_all,
            )
        return self._drivers[lineage.name]

    # The program's classes and the stored state

    def examine(self) -> NodeOffers:
        """Compare the program with the state, start its indexes, and return this node's offers."""
        self._transaction.follow_level()
        for lineage in self.lineages.values():
            lineage.examine()
            lineage.start_indexes()

        offers: dict[str, dict[int, MachineOffer]] = {}
        for name, lineage in self.lineages.items():
            offers[name] = {}
            for version, release in lineage.releases.items():
                # A conflict concerns only the class of the stored version.
                is_usable = not lineage.conflict or version != lineage.active
                offers[name][version] = MachineOffer(release.code, is_usable, release.interface)
        return offers

    def basis(self, index: int) -> object:
        """Return what the findings of `examine` and `warnings` rest on, with entry `index` applied.

        A class that the catalog describes fits whatever is stored. So once all classes are
        recorded, only the level and the catalog count. Until then, any entry may fill a field that
        a class cannot read.
        """
        entries = self._transaction.databases.enter(MACHINES).data
        is_settled = all(map(_is_settled, self.lineages.values()))
        return (
            self._transaction.current_rules(),
            [*self.lineages],
            {name: get_untracked(entries, name) for name in dict.keys(entries)},
            self.unclaimed(),
            None if is_settled else index,
        )

    def start_indexes(self) -> None:
        for lineage in self.lineages.values():
            lineage.start_indexes()

    def conflicts(self) -> list[str]:
        """Return why machines do not fit their state, unless a pending migration may fix that."""
        refused = (one for one in self.lineages.values() if one.conflict and not one.next)
        return [*dict.fromkeys(lineage.conflict_details for lineage in refused)]

    def conflict_of(self, lineage: Lineage, release: Release) -> Conflict:
        """Judge a class for its lineage, which cannot import the plan."""
        return conflict_of(lineage, release)

    def needing(self, nid: str) -> list[str]:
        """Return the machines that all nodes have, but whose data only the node `nid` can use.

        RAFT SHUTDOWN refuses to stop such a node, since no other could serve these machines.
        """
        nodes = self.cluster.machine_offers()
        machines = []
        for name in self.lineages:
            if not all(name in offers for offers in nodes.values()):
                continue
            usable_on = [
                other
                for other, offers in nodes.items()
                if any(offer.is_usable for offer in offers[name].values())
            ]
            if usable_on == [nid] and len(nodes) > 1:
                machines.append(name)
        return machines

    def unclaimed(self) -> list[str]:
        """Return the machines that have data, but no class in this program."""
        databases = self._transaction.databases
        names = databases.enter(MACHINES).data.keys() - {*self.lineages, *INTERNAL_MACHINES}
        return [
            name
            for name in sorted(names)
            if any(store.data for store in catalog.stores_of(databases, name))
        ]

    def abandoned(self) -> list[str]:
        """Return the `unclaimed` machines that the release before this one still had."""
        histories = {name: self._entry_of(name).history for name in self.unclaimed()}
        return [name for name, history in histories.items() if not (history and history.is_retired)]

    def _entry_of(self, machine: str) -> catalog.CatalogEntry:
        return catalog.entry_of(self._transaction.databases, machine)

    def warnings(self) -> list[str]:
        """Return texts for the node's log: stored machines without a class, and idle code."""
        warnings = [
            f"this node holds the state of a machine {name!r}, which this program does not have; "
            f"if its class was renamed, {keeping_name(name)}"
            for name in self.unclaimed()
        ]
        for name, lineage in self.lineages.items():
            if lineage.newest.version == 1 and "migrate" in vars(lineage.newest.shape.kind):
                warnings.append(
                    f"{name}.migrate never runs, because its class has version 1; give it a higher "
                    "one, or fill a new machine from the `migrate` of another"
                )
        return warnings

    def awaited_by(self, lineage: Lineage) -> str:
        """Return the machine for whose migration a new machine must wait, or "".

        A release may move data into a new machine, from the `migrate` of an old one. Until that has
        run, the new machine would seem empty to its callers.
        """
        # A machine that is recorded, or has older data of its own to migrate, is not new.
        if lineage.entry.version or lineage.next or lineage.name in INTERNAL_MACHINES:
            return ""
        # We cannot see which machines a `migrate` uses, so we wait for any that is due.
        if self._has_versions:
            for name, other in self.lineages.items():
                due = [later for at, later in other.releases.items() if 0 < other.version < at]
                if any(release.runs_migrate(other.version) for release in due):
                    return name
        return ""

    def machine_of(self, command: str) -> str:
        """Return the machine that has a command in any of its versions, or ""."""
        return self._owners[command].name if command in self._owners else ""

    def stored_version(self, machine: str) -> int:
        return catalog.stored_version(self._transaction.databases, machine)

    def kinds_of(self, machine: str, version: int) -> Kinds | None:
        """Return a class's ready-made base and fields of timers, which a restore must adjust."""
        lineage = self.lineages.get(machine)
        return None if lineage is None else lineage.releases.get(version, lineage.newest).kinds

    def active_version(self, command: str) -> int:
        return self._owners[command].active

    def refusal(self, command: str, version: int = 0) -> RaftException | None:
        """Return the error if the stored state keeps this node from running a command."""
        lineage = self._owners.get(command)
        return None if lineage is None else lineage.refusal(command, version)

    # Driving migrations

    def drive(self, leads: bool) -> None:
        """Start the jobs that are due if this node leads, and otherwise abandon those that run.

        Do not call this while a log entry is being applied.
        """
        for driver in map(self._driver, self.lineages.values()):
            if self.is_driven:
                # This enters our class's new enum members into the catalog, so that their numbers
                # stay taken after a rollback. Followers do it too: the leader may lack the class.
                driver.reserve_enum_numbers()
            if leads and self.is_driven:
                driver.start()
            else:
                driver.stop()
        if leads and self.is_driven:
            offered = {name for offers in self.cluster.machine_offers().values() for name in offers}
            for words in self.retirements(offered):
                self.cluster.propose(words)

    def retirements(self, offered: Container[str] = ()) -> Iterator[list[Any]]:
        """Yield the log entries that mark the `abandoned` machines which no node has `offered`.

        From then on, a new machine is not suspected of being one of them under another name.
        """
        own = (one for name, one in self.lineages.items() if name not in INTERNAL_MACHINES)
        is_settled = all(lineage.entry.version for lineage in own)
        if is_settled and self._transaction.current_rules().records_history:
            for name in (name for name in self.abandoned() if name not in offered):
                entry = self._entry_of(name)
                history = replace(entry.history or History(), is_retired=True)
                yield [MIGRATE, name, entry.serial, "note", entry.but(history=history).encode()]

    @property
    def is_due(self) -> bool:
        """Whether all nodes are ready for a migration that has not happened or failed yet.

        A sole node then accepts the new class's writes already, and logs them after the switch.
        """
        return any(
            lineage.next
            and not lineage.entry.problem
            and self._driver(lineage).context.is_shared(lineage.next)
            for lineage in self.lineages.values()
        )

    @property
    def is_switching(self) -> bool:
        """Whether this node has proposed a switch, and awaits its outcome.

        A node that restarts with a new version may propose the switch as soon as it leads. The
        reads that were waiting for a leader then wait for the switch too, or the old class would
        refuse those of the new version. This only spares callers an error: no read is unsafe.
        """
        return any(driver.migration_job.is_switching for driver in self._drivers.values())

    def in_order(self) -> list[Lineage]:
        """Return the machines in the order in which to migrate them.

        Those without a `migrate` come first, since a `migrate` may call their new versions. New
        machines that a `migrate` may fill come last.
        """
        lineages = self.lineages.values()
        return sorted(
            lineages, key=lambda lineage: (bool(lineage.awaited()), lineage.newest.has_migrate)
        )

    def local_entries(self, *lineages: Lineage) -> Iterator[list[Any]]:
        """Yield the log entries that migrate these machines, or all, without waiting for nodes.

        The caller must apply each entry before it takes the next.
        """
        return local_entries(list(lineages) or self.in_order(), self.executor)

    def _migrate_all(self) -> None:
        """Run all due migrations without the log. Only a forked copy may, as a rehearsal."""
        due = [lineage for lineage in self.in_order() if lineage.next]
        for words in self.local_entries(*due):
            self.apply(None, words)

    # Applying steps

    def step_handler(self, command: str, accepts_changes: bool) -> Callable[..., Any] | None:
        """Return the handler of a logged step, or None if it needs a class that we lack.

        Only steps in old logs need a class. With `accepts_changes`, any of the right version does.
        """
        if command == MIGRATE or self._has_class_for_old_step(command, accepts_changes):
            return self.apply
        return None

    def _has_class_for_old_step(self, command: str, accepts_changes: bool) -> bool:
        # The command is like "migrate shop 2 1a2b3c4d", and ends with a checksum of the class.
        compared_words = 3 if accepts_changes else 4
        known = [MIGRATE]
        for lineage in self.lineages.values():
            known += [release.old_log_command for release in lineage.releases.values()]
        return command.split()[:compared_words] in [name.split()[:compared_words] for name in known]

    def apply(self, node: Any, words: list[Any]) -> None:
        """Apply a step. `node` is unused, but every handler takes it."""
        step = Step.parse(words)
        if step.command == COMPUTED_STEP:
            self._switch_without_pipeline(words)
            return

        self._transaction.follow_level()  # the level may have risen since the last command
        if self._transaction.rules.computes_writes:
            self._apply_step(step)
        else:
            self._old_logs.apply_step(self._transaction, self.lineages, words)

    def _apply_step(self, step: Step, *results: Any) -> None:
        steps = MigrationSteps(self._transaction, step.machine, self.lineages)
        steps.apply(step.serial, step.action, *step.arguments, *results)

    # A switch that runs `migrate` takes the way of a machine's write, and needs no `step_handler`.
    # The executor calls `compute_switch` on the leader, and then `finish_switch` on every node.

    def compute_switch(self, words: list[Any]) -> dict[str, Any]:
        """Run the converters and `migrate`, and return the converted values.

        Raises TryAgain unless a job on this node is waiting for that very switch.
        """
        step = Step.parse(words)
        lineage = self.lineages[step.machine]
        if lineage.migration is None or lineage.entry.serial != step.serial:
            raise TryAgain("another step came first")
        return lineage.migration.compute_switch(is_small=step.arguments[-1])

    def finish_switch(
        self, words: list[Any], values: Any, store_changes: Callable[[], object]
    ) -> None:
        """Apply a switch. `values` is the result of `compute_switch`, or None if that has failed.

        `store_changes` stores the changes of `migrate`.
        """
        self._apply_step(Step.parse(words), values, store_changes)

    def _switch_without_pipeline(self, words: list[Any]) -> None:
        """Have the executor make both calls at once, in a tool or a forked copy."""
        self.executor.begin([])  # no other writes are in flight
        result = self.executor.run(words, lambda name, error: CommandError(repr(error)))
        self.executor.end()
        self.executor.apply(words, unpack_result(result.data))

    # Timers

    def watch_timers(self, changed: Callable[[], object]) -> None:
        """Call `changed` whenever a timer is stored or removed."""
        self._transaction.watch_timers(changed)

    def timers_changed(self) -> None:
        """Have the leader look for its next timer again."""
        self._transaction.on_timers()

    def earliest_timers(self, now_ms: int, count: int) -> list[list[Any]]:
        return self._timers.earliest(now_ms, count)

    def orphaned_timers(self) -> dict[str, str]:
        return self._timers.describe_orphans()

    def misfit_timers(self) -> list[str]:
        return self._timers.describe_misfits()

    def timer_counts(self, is_strict: bool = False) -> list[dict[str, Any]]:
        return self._timers.counts(is_strict)

    def list_timers(self, field: str, which: str = "") -> Any:
        return self._timers.listing(field, which)

    # Reports

    def standing(self) -> dict[str, str]:
        unclaimed = {"machines_unclaimed": ", ".join(self.unclaimed())}
        return self._status().info_fields(self.conflicts()) | unclaimed

    def summaries(self) -> list[dict[str, Any]]:
        return self._status().summaries()

    def report(self) -> dict[str, Any]:
        return self._status().report(self.cluster)

    def _status(self) -> VersionStatus:
        return VersionStatus(self._transaction.databases, self.lineages, self._drivers)


def _is_settled(lineage: Lineage) -> bool:
    """Whether a machine's newest class is in charge, and no write can change the verdicts on it."""
    is_in_doubt = bool(lineage.conflict) or lineage.evidence.is_needed
    return not is_in_doubt and is_recorded(lineage, lineage.newest)
