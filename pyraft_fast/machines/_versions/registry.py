"""The versions of all machines of one node, as its serving side and its tools use them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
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

OURS: Final = ("leader-tasks",)  # machines that a node adds by itself, while it needs them


class Registry(MachineVersions):
    """See the base class for what its methods mean."""

    def __init__(
        self, transaction: MachineTransaction, executor: Executor, old_logs: OldLogs
    ) -> None:
        self.executor = executor
        self._transaction = transaction
        self._old_logs = old_logs
        self.lineages: dict[str, Lineage] = {}
        self.releases = Outlines(lambda: self.lineages, executor.schema_checksums)
        self._owners: dict[str, Lineage] = {}  # by command
        self._drivers: dict[str, MigrationDriver] = {}
        self._has_versions = False
        self.is_driven = True  # a test cluster uses `local_entries` instead

    def add(self, lineage: Lineage) -> None:
        """Register a machine. The dicts are replaced, since the serving thread may walk them."""
        names = [name for release in lineage.releases.values() for name in release.methods]
        self.lineages = {**self.lineages, lineage.name: lineage}
        self._has_versions |= lineage.newest.version > 1
        self._owners = {**self._owners, **dict.fromkeys(names, lineage)}

    def attach(self, cluster: MigrationHost) -> None:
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
        self._transaction.follow_level()
        for lineage in self.lineages.values():
            lineage.examine()
            lineage.start_views()
        return {
            name: {
                number: MachineOffer(
                    release.code, not lineage.conflict or number != lineage.version
                )
                for number, release in lineage.releases.items()
            }
            for name, lineage in self.lineages.items()
        }

    def conflicts(self) -> list[str]:
        return [
            lineage.conflict
            for lineage in self.lineages.values()
            if lineage.conflict and not lineage.next
        ]

    def needing(self, nid: str) -> list[str]:
        notes = self.cluster.machine_offers()
        fit = {
            name: [at for at in notes if any(o.is_usable for o in notes[at].get(name, {}).values())]
            for name in self.lineages
            if all(name in note for note in notes.values())
        }
        return [name for name, nids in fit.items() if nids == [nid] and len(notes) > 1]

    def warnings(self) -> list[str]:
        databases = self._transaction.databases
        unclaimed = databases.enter(MACHINES).data.keys() - self.lineages.keys() - {*OURS}
        warnings = [
            advice.unclaimed(name)
            for name in sorted(unclaimed)
            if any(store.data for store in catalog.stores_of(databases, name))
        ]
        for lineage in self.lineages.values():
            warnings += advice.warnings(lineage)
        return warnings

    def questions(self) -> list[str]:
        return open_questions(self._transaction.databases, self.lineages)

    def awaited_by(self, lineage: Lineage) -> str:
        """If a machine is new, another whose `migrate` is due and may fill it. Otherwise ""."""
        if lineage.entry.version or lineage.next or lineage.name in OURS:
            return ""
        if self._has_versions:
            for name, other in self.lineages.items():
                due = [later for at, later in other.releases.items() if 0 < other.version < at]
                if any(release.runs_migrate(other.version) for release in due):
                    return name
        return ""

    def in_order(self) -> list[Lineage]:
        """The machines, with those last that wait for another, or whose `migrate` may call one."""
        lineages = self.lineages.values()
        return sorted(
            lineages, key=lambda lineage: (bool(lineage.awaited()), lineage.newest.has_migrate)
        )

    def watch_timers(self, changed: Callable[[], object]) -> None:
        self._transaction.on_timers = changed

    def timers_changed(self) -> None:
        """Have the leader look for its next timer again."""
        self._transaction.on_timers()

    def _read_timers(
        self, look: Callable[[Any], Iterable[Any]], is_strict: bool = False
    ) -> list[tuple[str, Any]]:
        """The results of `look` for each field of timers, with the name of its hidden write.

        A field that this node cannot read now is left out, or with `is_strict`, raises TryAgain.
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
                self._transaction.begin(method.name, False, False)
                try:
                    timers += [(method.name, timer) for timer in look(release.tables[field])]
                except TryAgain:  # they are still being indexed
                    if is_strict:
                        raise
                finally:
                    self._transaction.end()
        return timers

    def earliest_timers(self, now_ms: int, count: int) -> list[list[Any]]:
        timers = self._read_timers(lambda table: table.earliest(now_ms, count))
        return [[name, *timer] for name, timer in timers]

    def orphaned_timers(self) -> dict[str, str]:
        return {
            f"{name} {command}": f"{name} has {count:,} waiting for {command!r}, which is no write "
            "of this program; they fail and are kept until it is back or they are cancelled"
            for name, (command, count) in self._read_timers(lambda table: table.orphans())
        }

    def misfit_timers(self) -> list[str]:
        """The timers that would fail before their write begins. It reads all of them."""
        return [
            f"{count:,} of the timers in {name} would fail: {why}"
            for name, (why, count) in self._read_timers(lambda table: table.misfits().items())
        ]

    def timer_counts(self, is_strict: bool = False) -> list[dict[str, Any]]:
        return [
            counts for _, counts in self._read_timers(lambda table: [table.counts()], is_strict)
        ]

    def list_timers(self, field: str, which: str = "") -> Any:
        """The reply to RAFT.TIMERS for one field. Raises CommandError or TryAgain."""

        def look(table: Any) -> list[Any]:
            return [table.listing(which)] if table.title == field else []

        for _, page in self._read_timers(look, is_strict=True):
            return page
        raise CommandError(f"{field!r:.100} is not a field of timers; RAFT.TIMERS lists those")

    def machine_of(self, command: str) -> str:
        return self._owners[command].name if command in self._owners else ""

    def stored_version(self, machine: str) -> int:
        return catalog.stored_version(self._transaction.databases, machine)

    def kinds_of(self, machine: str, version: int) -> Kinds | None:
        lineage = self.lineages.get(machine)
        return None if lineage is None else lineage.releases.get(version, lineage.newest).kinds

    def active_version(self, command: str) -> int:
        return self._owners[command].active

    def refusal(self, command: str, version: int = 0) -> RaftException | None:
        lineage = self._owners.get(command)
        return None if lineage is None else lineage.refusal(command, version)

    @property
    def is_due(self) -> bool:
        return any(
            lineage.next
            and not lineage.entry.problem
            and self._driver(lineage).is_shared(lineage.next)
            for lineage in self.lineages.values()
        )

    @property
    def is_switching(self) -> bool:
        return any(driver.is_switching for driver in self._drivers.values())

    def drive(self, leads: bool) -> None:
        for driver in map(self._driver, self.lineages.values()):
            if leads and self.is_driven:
                driver.start()
            else:
                driver.stop()

    def step(self, name: str, is_lenient: bool) -> Callable[..., Any] | None:
        if name == MIGRATE:
            return self.apply
        known = [
            release.step_name
            for each in self.lineages.values()
            for release in each.releases.values()
        ]
        count = 3 if is_lenient else 4  # words of the name; the last is the class's checksum
        if any(name.split()[:count] == step.split()[:count] for step in (MIGRATE, *known)):
            return self.apply
        return None

    def apply(self, node: Any, words: list[Any]) -> None:
        """Apply one of the log entries of `steps`."""
        if words[0] == COMPUTED_STEP:  # in a tool, which has no stage
            self.executor.begin([])
            result = self.executor.run(words, lambda name, error: CommandError(repr(error)))
            self.executor.end()
            self.executor.apply(words, unpack_result(result.data))
            return
        self._transaction.follow_level()
        if self._transaction.rules.computes_writes:
            MigrationSteps(self._transaction, words[1], self.lineages).apply(*words[2:])
        else:
            self._old_logs.apply_step(self._transaction, self.lineages, words)

    def compute_switch(self, words: list[Any]) -> dict[str, Any]:
        """Run the program's part of the step `switched`, unless another node has prepared it."""
        lineage = self.lineages[words[1]]
        if lineage.migration is None or lineage.entry.serial != words[2]:
            raise TryAgain("another step came first")
        values: dict[str, Any] = lineage.migration.compute_switch(is_all=words[-1])
        return values

    def finish_switch(self, words: list[Any], values: Any, store_changes: Any) -> None:
        """Apply that step with its result."""
        MigrationSteps(self._transaction, words[1], self.lineages).apply(
            *words[2:], values, store_changes
        )

    def local_entries(self, *lineages: Lineage) -> Iterator[list[Any]]:
        """The entries that migrate some machines, or else all; see `local.local_entries`."""
        return local_entries(list(lineages) or self.in_order(), self.executor)

    def _migrate_all(self) -> None:
        due = [lineage for lineage in self.in_order() if lineage.next]
        for words in self.local_entries(*due):
            self.apply(None, words)

    def _doing(self, name: str, entry: catalog.CatalogEntry) -> str:
        """The progress of a machine's migration or completion. Only the leader knows all of it."""
        doing = [f"converting {field}: {at / END:.0%}" for field, at in entry.converting.items()]
        doing += [self._drivers[name].progress] if name in self._drivers and not doing else []
        doing = [*filter(None, doing)] or ["freeing old data"] * bool(entry.spare)
        return "read-only while it runs" if entry.is_frozen else ", ".join(doing)

    def standing(self) -> dict[str, str]:
        failed = []
        doing = []
        waiting = []
        for name, lineage in self.lineages.items():
            if lineage.entry.problem:
                failed.append(f"{name}: {lineage.entry.problem}")
            if progress := self._doing(name, lineage.entry):
                doing.append(f"{name}: {progress}")
            if reason := self._why_waiting(lineage):
                waiting.append(f"{name} waits for {reason}")
        fields = {"migrations_failed": failed, "migrations": doing, "machines_waiting": waiting}
        fields["machines_refused"] = self.conflicts()
        return {name: " ".join("; ".join(texts).split()) for name, texts in fields.items()}

    def _why_waiting(self, lineage: Lineage) -> str:
        """The migration without which this node's own calls are refused, but not those of others.

        Load balancers avoid such a node. Once all nodes have the release, none is better than
        another, and a slow or failed migration must not leave the clients without any.
        """
        if awaited := lineage.awaited():
            return "" if self._is_rolled_out(awaited) else f"the migration of {awaited}"
        if lineage.next is None or self._is_rolled_out(lineage.name):
            return ""
        for method in lineage.newest.shape.methods.values():
            if method.serves(lineage.active) and not lineage.refusal(method.name):
                return ""
        return f"its migration to version {lineage.newest.version}"

    def _is_rolled_out(self, machine: str) -> bool:
        driver = self._drivers.get(machine)  # none before the node serves
        return driver is not None and driver.is_shared(self.lineages[machine].newest)

    def report(self) -> dict[str, Any]:
        """The reply to RAFT.VERSIONS."""
        databases = self._transaction.databases
        notes = self.cluster.machine_offers()
        machines = {}
        for name in sorted(set(databases.enter(MACHINES).data).union(*notes.values())):
            entry = catalog.entry_of(databases, name)
            version = self.stored_version(name)
            offers = {nid: note.get(name, {}) for nid, note in sorted(notes.items())}
            usable = {
                nid: [number for number, offer in known.items() if offer.is_usable]
                for nid, known in offers.items()
            }
            shared = set.intersection(
                *({(at, offer.code) for at, offer in known.items()} for known in offers.values())
            )
            conflict = self.lineages[name].conflict if name in self.lineages else ""
            machines[name] = {
                "version": version,
                "possible": max([version, *(at for at, _ in shared)]),
                "items": sum(
                    len(store.data)
                    for store in catalog.stores_of(databases, name)
                    if store.number != name
                ),
                "nodes": usable,
                "migration": self._doing(name, entry),
                "problem": entry.problem or conflict,
                "backup": entry.backup,
                "removed": catalog.removed_with_data(databases, name),
            }
        return {**self.cluster.overview(), "machines": machines}
