"""Reports the versions and migrations of machines, for INFO, RAFT.VERSIONS and the status page.

An operator who rolls out a release needs to see which nodes have it, how far its migrations are,
and why one waits or has failed. Nothing here changes any state.
"""

from collections.abc import Mapping
from typing import Any

from pyraft_fast._commands.upgrades import MigrationHost, NodeOffers
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.databases import Databases
from pyraft_fast._store.store import Store
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.jobs.driver import MigrationDriver
from pyraft_fast.machines._versions.serving.conversion import END
from pyraft_fast.machines._versions.serving.lineage import Lineage


class VersionStatus:
    """One node's view of its machines. Both mappings are by the machine's name."""

    def __init__(
        self,
        databases: Databases[Store],
        lineages: Mapping[str, Lineage],
        drivers: Mapping[str, MigrationDriver],
    ) -> None:
        self._databases = databases
        self._lineages = lineages
        self._drivers = drivers

    def info_fields(self, conflicts: list[str]) -> dict[str, str]:
        """Return the fields for INFO about migrations and unusable machines, each as one line."""
        failed = []
        running = []
        waiting = []
        refused = []
        for name, lineage in self._lineages.items():
            if lineage.entry.problem:
                failed.append(f"{name}: {lineage.entry.problem}")
            if progress := self._progress_of(name, lineage.entry):
                running.append(f"{name}: {progress}")
            if reason := self._why_waiting(lineage):
                waiting.append(f"{name} waits for {reason}")
            elif calls := _refused_calls(lineage):
                refused.append(f"{name}: {calls}")

        fields = {"migrations_failed": failed, "migrations": running, "machines_waiting": waiting}
        fields |= {"calls_waiting": refused, "machines_refused": conflicts}
        return {name: " ".join("; ".join(texts).split()) for name, texts in fields.items()}

    def _progress_of(self, name: str, entry: catalog.CatalogEntry) -> str:
        """The progress of a machine's migration or completion. Only the leader knows all of it."""
        if entry.is_frozen:
            return "read-only while it runs"
        if entry.converting:
            tables = entry.converting.items()
            return ", ".join(f"converting {field}: {done / END:.0%}" for field, done in tables)
        driver = self._drivers.get(name)
        if driver is not None and driver.context.progress:
            return driver.context.progress
        return "freeing old data" if entry.spare else ""

    def _why_waiting(self, lineage: Lineage) -> str:
        """If our calls to a machine must wait for a migration, name that; or return "".

        Load balancers avoid such a node, since nodes with the old release can still serve. Once all
        nodes have the new one, we return "": none is better than another, and a slow or failed
        migration must not leave the clients without any.
        """
        if awaited := lineage.awaited():
            return "" if self._is_rolled_out(awaited) else f"the migration of {awaited}"
        if lineage.next is None or self._is_rolled_out(lineage.name):
            return ""
        # An old node is no better for commands that only the new class has.
        old = lineage.releases.get(lineage.active)
        waiting = lineage.waiting_commands()
        is_useless = len(waiting) == len(lineage.newest.public_commands)
        if old is not None and not is_useless and old.shape.methods.keys().isdisjoint(waiting):
            return ""
        return f"its migration to version {lineage.newest.version}"

    def _is_rolled_out(self, machine: str) -> bool:
        driver = self._drivers.get(machine)  # none before the node serves
        return driver is not None and driver.context.is_shared(self._lineages[machine].newest)

    def summaries(self) -> list[dict[str, Any]]:
        """Return each machine's name, version and number of items, not counting timers."""
        return [
            {"name": name, "version": lineage.active, "items": self._count_items(name)}
            for name, lineage in sorted(self._lineages.items())
        ]

    def _count_items(self, name: str) -> int:
        """Count the items of a machine's stored dicts, as `backup` does. Timers are no items."""
        if (lineage := self._lineages.get(name)) is not None:
            releases = lineage.releases.values()
            timers = {field for release in releases for field in release.shape.timers}
        else:  # only other nodes have its class
            kinds = catalog.entry_of(self._databases, name).kinds
            timers = set(kinds.timers if kinds else ())

        left_out = {name, *(f"{name}.{field}" for field in timers)}
        stores = catalog.stores_of(self._databases, name)
        return sum(len(store.data) for store in stores if store.number not in left_out)

    def report(self, cluster: MigrationHost) -> dict[str, Any]:
        """The reply to RAFT.VERSIONS."""
        nodes = cluster.machine_offers()
        names = set(self._databases.enter(MACHINES).data).union(*nodes.values())
        machines = {name: self._report_machine(name, nodes) for name in sorted(names)}
        return {**cluster.overview(), "machines": machines}

    def _report_machine(self, name: str, nodes: Mapping[str, NodeOffers]) -> dict[str, Any]:
        usable = {}  # the versions that each node can run
        classes = []  # for each node, the version and fingerprint of all its classes
        for nid in sorted(nodes):
            offers = nodes[nid].get(name, {})
            usable[nid] = [number for number, offer in offers.items() if offer.is_usable]
            classes.append({(number, offer.code) for number, offer in offers.items()})
        shared_versions = [number for number, _ in set.intersection(*classes)]

        databases = self._databases
        entry = catalog.entry_of(databases, name)
        version = catalog.stored_version(databases, name)
        conflict = self._lineages[name].conflict_details if name in self._lineages else ""
        return {
            "version": version,
            # The highest version that the machine can reach with the classes that all nodes share.
            "possible": max([version, *shared_versions]),
            "items": self._count_items(name),
            "nodes": usable,
            "migration": self._progress_of(name, entry),
            "problem": entry.problem or conflict,
            "backup": entry.backup,
            "removed": catalog.removed_with_data(databases, name),
        }


def _refused_calls(lineage: Lineage) -> str:
    """Name the calls of the newest class that get TryAgain until a migration has ended."""
    if lineage.entry.is_frozen:
        return "all writes"
    return "all commands" if lineage.awaited() else ", ".join(lineage.waiting_commands())
