"""The entry point to this package: the versions of all machines of one node.

The serving code knows only the interface `MachineVersions`. Through it, a node announces its
classes (`examine`), drives migrations while it leads (`drive`), applies their log entries
(`apply`), and reports on them (`standing`, `report`). Most of that is passed on to each machine's
`Lineage` or `MigrationDriver`. Timers are read here too, since only the class in charge can read
them.

Machines are registered with `add`. `attach` follows when the node starts serving, and must precede
`drive`, `is_due`, `needing` and `report`.

A node's *offers* are the classes that it has announced, by machine and version. Each has a
fingerprint (`code`), and says whether it fits the stored state. `cluster.machine_offers()` has
those of all active nodes. Migrations wait until these agree, so that no node is left without a
class for the new state.

The `executor` runs the writes of machines. Between its `begin` and `end`, `run` computes a write's
changes without storing them, and its `apply` stores them. For a switch, `run` calls our
`compute_switch` on the leader, and `apply` calls `finish_switch` on every node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from pyraft_fast._commands.state.agreement import MACHINES
from pyraft_fast._commands.state.computed import Executor
from pyraft_fast._commands.state.kinds import Kinds
from pyraft_fast._commands.state.results import unpack_result
from pyraft_fast._commands.upgrades import (
    COMPUTED_STEP,
    MIGRATE,
    MachineOffer,
    MachineVersions,
    MigrationHost,
    NodeOffers,
)
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._state.views import END
from pyraft_fast.machines._versions import advice, catalog
from pyraft_fast.machines._versions.default_writer import DefaultWriter
from pyraft_fast.machines._versions.driver import MigrationDriver
from pyraft_fast.machines._versions.lineage import Lineage, OldLogs
from pyraft_fast.machines._versions.local import local_entries
from pyraft_fast.machines._versions.outlines import Outlines
from pyraft_fast.machines._versions.renames import open_questions
from pyraft_fast.machines._versions.steps import MigrationSteps

# The machines that a node adds by itself, while it needs them.
INTERNAL_MACHINES: Final = ("leader-tasks",)


class Registry(MachineVersions):
    """Holds the lineage and the migration driver of each machine."""

    def __init__(
        self, transaction: MachineTransaction, executor: Executor, old_logs: OldLogs
    ) -> None:
        self.executor = executor
        self._transaction = transaction
        self._old_logs = old_logs
        self.lineages: dict[str, Lineage] = {}
        # Compares our classes with those of other nodes, to choose the node that runs a write.
        self.releases = Outlines(lambda: self.lineages, executor.schema_checksums)
        self._owners: dict[str, Lineage] = {}  # by command
        self._drivers: dict[str, MigrationDriver] = {}
        self._has_versions = False  # whether any class has a version above 1
        # Whether `drive` starts jobs. A test cluster turns it off, and uses `local_entries`.
        self.is_driven = True

    def add(self, lineage: Lineage) -> None:
        """Register a machine. The dicts are replaced, since the serving thread may walk them."""
        names = [name for release in lineage.releases.values() for name in release.methods]
        self.lineages = {**self.lineages, lineage.name: lineage}
        self._has_versions |= lineage.newest.version > 1
        self._owners = {**self._owners, **dict.fromkeys(names, lineage)}

    def attach(self, cluster: MigrationHost) -> None:
        """Connect to a node that starts serving.

        From now on, reads can have missing defaults stored through its log, and commands get copies
        of the calling thread's decimal context.
        """
        self.cluster = cluster
        self._transaction.default_writer = DefaultWriter(cluster)
        self._transaction.adopt_decimals()
        self._drivers = {}

    def _driver(self, lineage: Lineage) -> MigrationDriver:
        if lineage.name not in self._drivers:
            self._drivers[lineage.name] = MigrationDriver(
                lineage,
                self.cluster,
                self.executor,
                lambda: map(self._driver, self.lineages.values()),
                self._migrate_all,
            )
        return self._drivers[lineage.name]

    def examine(self) -> NodeOffers:
        """Compare the program with the state, start its indexes, and return this node's offers."""
        self._transaction.follow_level()
        for lineage in self.lineages.values():
            lineage.examine()
            lineage.start_views()

        offers: dict[str, dict[int, MachineOffer]] = {}
        for name, lineage in self.lineages.items():
            offers[name] = {}
            for version, release in lineage.releases.items():
                # A conflict concerns only the class of the stored version.
                is_usable = not lineage.conflict or version != lineage.version
                offers[name][version] = MachineOffer(release.code, is_usable)
        return offers

    def conflicts(self) -> list[str]:
        """Return why machines do not fit their state, unless a pending migration may fix that."""
        return [
            lineage.conflict
            for lineage in self.lineages.values()
            if lineage.conflict and not lineage.next
        ]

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

    def warnings(self) -> list[str]:
        """Return texts for the node's log: stored machines without a class, and likely mistakes."""
        databases = self._transaction.databases
        unclaimed = (
            databases.enter(MACHINES).data.keys() - self.lineages.keys() - {*INTERNAL_MACHINES}
        )
        warnings = [
            advice.unclaimed(name)
            for name in sorted(unclaimed)
            if any(store.data for store in catalog.stores_of(databases, name))
        ]
        for lineage in self.lineages.values():
            warnings += advice.warnings(lineage)
        return warnings

    def questions(self) -> list[str]:
        """Return a message if the release removes and adds fields, which may be a rename."""
        return open_questions(self._transaction.databases, self.lineages)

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

    def in_order(self) -> list[Lineage]:
        """Return the machines in the order in which to migrate them.

        Those without a `migrate` come first, since a `migrate` may call their new versions. New
        machines that a `migrate` may fill come last.
        """
        lineages = self.lineages.values()
        return sorted(
            lineages, key=lambda lineage: (bool(lineage.awaited()), lineage.newest.has_migrate)
        )

    def watch_timers(self, changed: Callable[[], object]) -> None:
        """Call `changed` whenever a timer is stored or removed."""
        self._transaction.on_timers = changed

    def timers_changed(self) -> None:
        """Have the leader look for its next timer again."""
        self._transaction.on_timers()

    def _read_timers(
        self, look: Callable[[Any], Iterable[Any]], is_strict: bool = False
    ) -> list[tuple[str, Any]]:
        """Call `look` on each field of timers, as a read, and return all that it yields.

        Each result is paired with the name of the internal write that fires that field's timers. A
        field that this node cannot read now is left out, or with `is_strict`, raises TryAgain.
        """
        timers: list[tuple[str, Any]] = []
        for lineage in self.lineages.values():
            if not any(release.shape.timers for release in lineage.releases.values()):
                continue
            release = None if lineage.conflict else lineage.releases.get(lineage.active)
            if release is None and is_strict:
                raise TryAgain(lineage.conflict or f"{lineage.name} is not migrated yet")
            if release is None:
                continue

            for field, method in release.shape.timers.items():
                # The flags say that this is no write, and that it may not block.
                self._transaction.begin(method.name, False, False)
                try:
                    timers += [(method.name, timer) for timer in look(release.tables[field])]
                except TryAgain:  # as while the timers' index is being built
                    if is_strict:
                        raise
                finally:
                    self._transaction.end()
        return timers

    def earliest_timers(self, now_ms: int, count: int) -> list[list[Any]]:
        """Return the calls that fire up to `count` due timers of each field, or its next one."""
        timers = self._read_timers(lambda table: table.earliest(now_ms, count))
        return [[name, *timer] for name, timer in timers]

    def orphaned_timers(self) -> dict[str, str]:
        """Return a warning for each write that timers wait for, and that this program lacks."""
        return {
            f"{name} {command}": f"{name} has {count:,} waiting for {command!r}, which is no write "
            "of this program; they fail and are kept until it is back or they are cancelled"
            for name, (command, count) in self._read_timers(lambda table: table.orphans())
        }

    def misfit_timers(self) -> list[str]:
        """Describe the timers that this program could not call. This reads all timers."""
        return [
            f"{count:,} of the timers in {name} would fail: {why}"
            for name, (why, count) in self._read_timers(lambda table: table.misfits().items())
        ]

    def timer_counts(self, is_strict: bool = False) -> list[dict[str, Any]]:
        """Count the waiting, failing and held timers of each field. An operator can hold timers."""
        return [
            counts for _, counts in self._read_timers(lambda table: [table.counts()], is_strict)
        ]

    def list_timers(self, field: str, which: str = "") -> Any:
        """The reply to RAFT.TIMERS for one field. Raises CommandError or TryAgain."""

        def look(table: Any) -> list[Any]:
            return [table.listing(which)] if table.store_name == field else []

        for _, page in self._read_timers(look, is_strict=True):
            return page
        raise CommandError(f"{field!r:.100} is not a field of timers; RAFT.TIMERS lists those")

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

    @property
    def is_due(self) -> bool:
        """Whether all nodes are ready for a migration that has not happened or failed yet.

        Meanwhile a cluster of one node accepts the new class's writes, as it is about to switch.
        """
        return any(
            lineage.next
            and not lineage.entry.problem
            and self._driver(lineage).is_shared(lineage.next)
            for lineage in self.lineages.values()
        )

    @property
    def is_switching(self) -> bool:
        """Whether a switch is on its way through the log. The node holds back reads meanwhile."""
        return any(driver.is_switching for driver in self._drivers.values())

    def drive(self, leads: bool) -> None:
        """Start the jobs that are due if this node leads, and otherwise abandon those that run.

        Do not call this while a log entry is being applied.
        """
        for driver in map(self._driver, self.lineages.values()):
            if leads and self.is_driven:
                driver.start()
            else:
                driver.stop()

    def step(self, name: str, is_lenient: bool) -> Callable[..., Any] | None:
        """Return the handler of a step, or None if the program lacks the class that it needs.

        With `is_lenient`, the node accepts changed code, so any class of the right version will do.
        """
        # These steps run none of the program's code, so they need no class.
        if name == MIGRATE:
            return self.apply

        # In old logs, every node runs the migration, so an entry names the class that it needs.
        known = [
            release.step_name
            for each in self.lineages.values()
            for release in each.releases.values()
        ]
        # Such a name has four words, as in "migrate shop 2 1a2b3c4d". The last is a checksum.
        count = 3 if is_lenient else 4
        if any(name.split()[:count] == step.split()[:count] for step in (MIGRATE, *known)):
            return self.apply
        return None

    def apply(self, node: Any, words: list[Any]) -> None:
        """Apply one of the log entries of `steps`.

        `words` is [name, machine, serial, step, *arguments]. The name is COMPUTED_STEP for a switch
        whose `migrate` has yet to run. `node` is unused, but every handler takes it.
        """
        # Tools and forked copies have no write pipeline, so they compute the switch right here.
        if words[0] == COMPUTED_STEP:
            # The empty list says that no other writes are in flight. The lambda turns an exception
            # into the call's error reply.
            self.executor.begin([])
            result = self.executor.run(words, lambda name, error: CommandError(repr(error)))
            self.executor.end()
            self.executor.apply(words, unpack_result(result.data))
            return

        # `rules` is brought up to date when a command begins, and the level may have risen since.
        # `computes_writes` is False only in old logs, which have other steps.
        self._transaction.follow_level()
        if self._transaction.rules.computes_writes:
            MigrationSteps(self._transaction, words[1], self.lineages).apply(*words[2:])
        else:
            self._old_logs.apply_step(self._transaction, self.lineages, words)

    def compute_switch(self, words: list[Any]) -> dict[str, Any]:
        """Run the converters and `migrate` for the switch, and return the converted values.

        The write pipeline calls this. Raises TryAgain unless this node has prepared that very step.
        """
        lineage = self.lineages[words[1]]
        # The driver sets `migration` only while it waits for its switch. `words[2]` is the serial
        # of the catalog entry for which that switch was made.
        if lineage.migration is None or lineage.entry.serial != words[2]:
            raise TryAgain("another step came first")
        # The last word is True for a small machine, whose switch carries all converted values.
        values: dict[str, Any] = lineage.migration.compute_switch(is_all=words[-1])
        return values

    def finish_switch(self, words: list[Any], values: Any, store_changes: Any) -> None:
        """Apply the switch's log entry, with the result of `compute_switch`.

        `values` has the converted items by store, or is None if the leader's run has failed.
        `store_changes` is a function that stores the changes of `migrate`.
        """
        MigrationSteps(self._transaction, words[1], self.lineages).apply(
            *words[2:], values, store_changes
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

    def _progress_of(self, name: str, entry: catalog.CatalogEntry) -> str:
        """The progress of a machine's migration or completion. Only the leader knows all of it."""
        if entry.is_frozen:
            return "read-only while it runs"
        if entry.converting:
            # Each table's progress runs from 0 to END.
            tables = entry.converting.items()
            return ", ".join(f"converting {field}: {done / END:.0%}" for field, done in tables)
        driver = self._drivers.get(name)
        if driver is not None and driver.progress:
            return driver.progress
        return "freeing old data" if entry.spare else ""

    def standing(self) -> dict[str, str]:
        """Return the fields for INFO about migrations and unusable machines, each as one line."""
        failed = []
        doing = []
        waiting = []
        for name, lineage in self.lineages.items():
            if lineage.entry.problem:
                failed.append(f"{name}: {lineage.entry.problem}")
            if progress := self._progress_of(name, lineage.entry):
                doing.append(f"{name}: {progress}")
            if reason := self._why_waiting(lineage):
                waiting.append(f"{name} waits for {reason}")

        fields = {"migrations_failed": failed, "migrations": doing, "machines_waiting": waiting}
        fields["machines_refused"] = self.conflicts()
        return {name: " ".join("; ".join(texts).split()) for name, texts in fields.items()}

    def _why_waiting(self, lineage: Lineage) -> str:
        """Name the migration until which this program's calls to a machine are all refused, or "".

        Load balancers avoid such a node, since nodes with the old release can still serve. Once all
        nodes have the new one, we return "": none is better than another, and a slow or failed
        migration must not leave the clients without any.
        """
        if awaited := lineage.awaited():
            return "" if self._is_rolled_out(awaited) else f"the migration of {awaited}"
        if lineage.next is None or self._is_rolled_out(lineage.name):
            return ""
        # The node is still of use if the class in charge accepts even one of the new class's calls.
        for method in lineage.newest.shape.methods.values():
            if method.serves(lineage.active) and not lineage.refusal(method.name):
                return ""
        return f"its migration to version {lineage.newest.version}"

    def _is_rolled_out(self, machine: str) -> bool:
        driver = self._drivers.get(machine)  # none before the node serves
        return driver is not None and driver.is_shared(self.lineages[machine].newest)

    def summaries(self) -> list[dict[str, Any]]:
        """Return each machine's name, version and number of items, not counting timers."""
        summaries = []
        for name, lineage in sorted(self.lineages.items()):
            tables, timers = lineage.newest.tables, lineage.newest.shape.timers
            count = sum(len(table.data) for field, table in tables.items() if field not in timers)
            summaries.append({"name": name, "version": lineage.active, "items": count})
        return summaries

    def report(self) -> dict[str, Any]:
        """The reply to RAFT.VERSIONS."""
        nodes = self.cluster.machine_offers()
        names = set(self._transaction.databases.enter(MACHINES).data).union(*nodes.values())
        machines = {name: self._report_machine(name, nodes) for name in sorted(names)}
        return {**self.cluster.overview(), "machines": machines}

    def _report_machine(self, name: str, nodes: Mapping[str, NodeOffers]) -> dict[str, Any]:
        usable = {}  # the versions that each node can run
        classes = []  # for each node, the version and fingerprint of all its classes
        for nid in sorted(nodes):
            offers = nodes[nid].get(name, {})
            usable[nid] = [number for number, offer in offers.items() if offer.is_usable]
            classes.append({(number, offer.code) for number, offer in offers.items()})
        shared_versions = [number for number, _ in set.intersection(*classes)]

        databases = self._transaction.databases
        entry = catalog.entry_of(databases, name)
        version = self.stored_version(name)
        # The store that is named after the machine itself holds its single values.
        tables = [store for store in catalog.stores_of(databases, name) if store.number != name]
        conflict = self.lineages[name].conflict if name in self.lineages else ""
        return {
            "version": version,
            # The highest version that the machine can reach with the classes that all nodes share.
            "possible": max([version, *shared_versions]),
            "items": sum(len(store.data) for store in tables),
            "nodes": usable,
            "migration": self._progress_of(name, entry),
            "problem": entry.problem or conflict,
            "backup": entry.backup,
            "removed": catalog.removed_with_data(databases, name),
        }
