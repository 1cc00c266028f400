"""The versions of a machine below level 5, where every node ran its writes."""

from pyraft_fast._legacy import rules
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.comparing.compatibility import field_losses
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.losses import Loss
from pyraft_fast.machines._versions.serving.lineage import Lineage


class EarlierLineage(Lineage):
    """The class of a `Lineage` while the level is that low, as it also is during a load."""

    @property
    def _has_catalog(self) -> bool:
        return self.transaction.store.level >= rules.MACHINE_CATALOG

    @property
    def active(self) -> int:
        """Until the catalog has a version, the agreement on the commands names it."""
        version = self.version
        if self.newest.version == 1 or (version and self._has_catalog):
            return super().active
        names = (name for release in self.releases.values() for name in release.methods)
        agreed = map(self.transaction.store.agreement.commands.get, names)
        versions = [meaning.version for meaning in agreed if isinstance(meaning, HandlerVersion)]
        return max([version, *versions]) or self.newest.version

    def losses(self, release: Release, field: str, entry: CatalogEntry) -> list[Loss]:
        """Nodes trust a stated version, and would run a grown class next to the old one."""
        if not release.shape.kind.machine_version or field not in entry.schema:
            return super().losses(release, field, entry)
        matters = self.holds(field, entry.schema) or field in release.schema
        return field_losses(release, field, entry, may_grow=False) if matters else []

    def start_indexes(self) -> None:
        (super().start_indexes if self._has_catalog else self.stop_indexes)()

    def stamp(self, release: Release) -> bool:
        """Without a catalog, the first command of a new version migrates the state."""
        machine, fields = release.machine, release.machine._fields
        if machine.machine_version and not self.entry.version:
            has_state = any(view.data for view in (fields, *release.tables.values()))
            before = fields.stored_or_default(VERSION) or (1 if has_state else release.version)
            if before < release.version:
                machine.migrate(before)
        return super().stamp(release)
