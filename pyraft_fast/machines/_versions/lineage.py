"""The classes that a program has for one machine, and which of them may touch its state.

`class Seats(Machine, version=2, earlier=[v1.Seats])` gives a node two classes. Its `Lineage` stands
between them and the machine's catalog entry, and has four jobs:

- `follow_catalog` tells the classes' tables how to read the stored values.
- `record` works out the entry that describes a class, for the leader to propose.
- `examine` finds out whether the program fits the state. If not, this node has a *conflict*, and
  refuses the machine's commands.
- `admit` checks that a call means the same to its caller as to the class in charge.

Without these checks, a class that means cents could read euros, or take them from an older caller.

The order of calls
------------------
`follow_catalog` runs whenever the entry has changed. The node calls `examine` before it announces
its classes, and again when the recorded class changes. Once all nodes share a class that is not
`is_recorded`, the leader's driver proposes `record`. It then rewrites the values of each
`incomplete` field, and proposes `filled` for it. For a command, `refusal` says whether this node's
program can run it at all, and `admit` runs inside its transaction, before the method.

The flags that we set on a class's views
----------------------------------------
- `is_incomplete`: an item may lack a generated default, and a read that meets one gets TryAgain.
- `first_defaults`: if one release adds `vat = 19` to a record and the next changes that to 7, old
  items that still lack the field must go on reading 19, its *first default*.
- `conversion` finds an item's converted value while the store still has the old one.
- `may_drop`: writes delete the records' fields that `drops` names.
- `retyped` has the empty fields whose type this class changes. Writes to them get TryAgain until
  the class is recorded, since other nodes could not read the values.

Descriptions and levels
-----------------------
A class has two descriptions: `release.current`, and `release.former`, which is how pyraft-fast 0.8
describes it. `release.description` is whichever kind the entry has, and `release.schema` and
`labels` come from it. The rule `has_own_codecs` (level 9) lets new entries have the current kind.
A description's flag `is_former` tells its kind. The method `Lineage.is_former` is unrelated, and
recognises a rollback of the program.

Other rules say which fields of the entry all nodes know, as `records_drops` does for `drops`. The
rule `computes_writes` is False only in old logs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final, Protocol, TypeAlias

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.state.agreement import MACHINES
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import VERSION, FieldMigration, Method, Shape
from pyraft_fast.machines._classes.timers import commands_in
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions import catalog
from pyraft_fast.machines._versions.alignment import CUSTOM
from pyraft_fast.machines._versions.conversion import Conversion
from pyraft_fast.machines._versions.description import Description
from pyraft_fast.machines._versions.first_defaults import FirstDefaults
from pyraft_fast.machines._versions.problems import needs_other
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import (
    REDECLARE,
    TABLE,
    Labels,
    Schema,
    record_fields,
    withdrawn,
)

Job: TypeAlias = Generator[float, None, None]  # yields the seconds that it wants to wait
FORMER_MAX: Final = 32  # releases to which a program can go back


class OldLogs(Protocol):
    """The code in `_legacy` for levels at which every node ran migrations by itself."""

    def level_of(self, shape: Shape) -> int:
        """The level that the features of a class need."""

    def former_shape(self, shape: Shape) -> Shape:
        """A class with the codecs that it has below level 9."""

    def apply_step(
        self, transaction: MachineTransaction, lineages: dict[str, Lineage], words: list[Any]
    ) -> None:
        """Apply a step of such a migration."""

    def resume_conversion(self, table: StoredDict, step: FieldMigration, cursor: int) -> None:
        """Give a table the conversion that such a migration has left unfinished."""

    def finish_conversion(
        self,
        lineage: Lineage,
        release: Release | None,
        is_shared: Callable[[Release], bool],
        submit: Callable[..., Job],
    ) -> Job | None:
        """The leader's job for that conversion, if it has one."""

    def last_conversion_step(self, lineage: Lineage) -> list[Any]:
        """The entry that ends it at once. Raises CommandError."""


class Lineage:
    """All versions of one machine on one node."""

    def __init__(
        self,
        transaction: MachineTransaction,
        machines: list[Machine],
        awaited_by: Callable[[Lineage], str],
        old_logs: OldLogs,
    ) -> None:
        self.transaction = transaction
        self.old_logs = old_logs
        releases = (Release(machine, old_logs.former_shape) for machine in machines)
        self.releases = {release.version: release for release in releases}
        self.newest = self.releases[max(self.releases)]
        self.name = self.newest.machine.machine_name
        self.version_key = ("version", self.name)  # wakes callers who wait for a migration
        self.conflict = ""  # why this program cannot use the state; see `examine`
        self._catalog = transaction.databases.enter(MACHINES).data
        self._fields = transaction.databases.enter(self.name).data
        # Returns the name of a machine whose migration may fill this new one, or "".
        self.awaited = partial(awaited_by, self)

        # The leader's driver puts its `Migration` here while it submits the switch, so that
        # `Registry.compute_switch` can run it.
        self.migration: Any = None
        # The last step that took effect, with its arguments. `steps` sets it, and the driver checks
        # that it is the one that it has proposed.
        self.last_step: list[Any] = []

        self._stored: bytes | None = None  # the bytes from which `_entry` was decoded
        self._entry = catalog.CatalogEntry()
        # The rules under which the catalog was last followed. A snapshot sets its level after its
        # data, so they may change while the entry does not.
        self._followed_rules: MachineRules | None = None
        self.follow_catalog()

    # The state

    @property
    def entry(self) -> catalog.CatalogEntry:
        """The machine's entry in the catalog."""
        if self._catalog.get(self.name) is not self._stored:
            self.follow_catalog()
        return self._entry

    def follow_catalog(self) -> None:
        """Set up the defaults and conversions that the catalog names, and end all others."""
        self._stored = self._catalog.get(self.name)
        self._followed_rules = self.transaction.current_rules()
        entry = self._entry = catalog.decode(self._stored)
        # Each class must describe itself in the same way as the entry does: as from level 9 on, or
        # as release 0.8 does. Without a recorded schema, the level decides.
        is_current = entry.has_own_codecs if entry.schema else self._followed_rules.has_own_codecs

        for release in self.releases.values():
            release.has_former_entry = not is_current
            self._set_up_defaults(release)
            self._set_up_conversions(release)
            may_drop = self._may_drop(release)
            for view in release.machine._fields, *release.tables.values():
                view.may_drop = may_drop

    def _set_up_defaults(self, release: Release) -> None:
        """Tell a class's stores which defaults apply, and where generated ones may be missing."""
        fields = release.machine._fields
        # A single value that was never assigned reads as its entry in `defaults`. These are
        # encoded, so they come from `written_shape`, the class with this level's encodings.
        fields.defaults = release.written_shape.defaults | self._kept_defaults(release)
        self._set_up_first_defaults(release)

        lacking = set(release.with_generated) - self._complete_fields(release)
        # All single values share one view, and so one flag.
        fields.is_incomplete = bool(lacking - release.tables.keys())
        for name, table in release.tables.items():
            table.is_incomplete = name in lacking

    def _set_up_conversions(self, release: Release) -> None:
        """Tell a class's tables where to find the converted values that are not in place yet."""
        entry = self._entry
        for name, table in release.tables.items():
            if release.version != entry.version or name not in entry.converting:
                table.conversion = None
            elif entry.is_computed:
                table.conversion = Conversion(table)
            # In an old log, each node runs the converter. If ours lacks it, `_problems` says so.
            elif name in release.shape.steps:
                step = release.shape.steps[name]
                self.old_logs.resume_conversion(table, step, entry.converting[name])

    def _may_drop(self, release: Release) -> bool:
        """Whether the writes of a class delete the removed fields that it names in `drops`.

        The leader deletes them in one pass over the items. Writes must delete them too, or one
        could copy such a field into an item that the pass has already visited.

        But a release on only some nodes may be rolled back. So writes begin only when the catalog
        has these `drops`, which shows that all nodes have them. Below level 10, it records no
        `drops`, so we wait until its schema no longer has the fields.
        """
        entry = self._entry
        # With no paths to drop, or no recorded class to roll back to, we need not wait.
        if not (release.dropped and entry.schema):
            return True
        if self.transaction.current_rules().records_drops:
            # The entry's `drops` has the paths that the recorded class names, and its `dropped`
            # those that the leader has already deleted.
            return release.dropped.keys() <= {*entry.drops, *entry.dropped}
        declared = (path for pair in entry.schema.items() for path in record_fields(*pair))
        return release.dropped.keys().isdisjoint(declared)

    def _kept_fields(self, release: Release) -> set[str]:
        """The recorded fields that a class can read as they are, and neither converts nor drops."""
        entry = self._entry
        names = entry.schema.keys() - self._replaced(release)
        return {name for name in names & release.schema.keys() if not release.losses(name, entry)}

    def _kept_defaults(self, release: Release) -> dict[str, Any]:
        """Return the recorded defaults of single values, which overrule those of the class.

        If `limit: int = 10` was never assigned, it must not become 20 on the upgraded nodes alone.
        """
        defaults = self._entry.defaults
        if not defaults:
            return {}
        names = self._kept_fields(release)
        return {name: unpackb(default) for name, default in defaults.items() if name in names}

    def _first_defaults(
        self, release: Release, field: str, description: Description
    ) -> dict[str, bytes]:
        """Return the defaults for a field's records by path: the recorded ones, or else our own."""
        first = self._entry.first_defaults.get(field, {})
        first = first if first and field in self._kept_fields(release) else {}
        return {path: first.get(path, own) for path, own in description.defaults[field].items()}

    def _set_up_first_defaults(self, release: Release) -> None:
        """Give a `FirstDefaults` to each store whose class has changed a default not yet stored."""
        for view in release.machine._fields, *release.tables.values():
            view.first_defaults = None
        for field in self._entry.first_defaults.keys() & release.with_defaults:
            first = self._first_defaults(release, field, release.description)
            changed = first.items() - release.description.defaults[field].items()
            if changed:
                view = release.part_of(field)
                view.first_defaults = view.first_defaults or FirstDefaults()
                view.first_defaults.add(view.form_of(field), dict(changed))

    def _complete_fields(self, release: Release) -> set[str]:
        """The fields whose values are known to lack none of the defaults of a class.

        `entry.complete` holds only for the recorded types. A class with another type for a field
        may have added defaults to it.
        """
        entry = self._entry
        names = self._kept_fields(release).intersection(entry.complete) if entry.complete else set()
        # A timer stores a command's arguments. If the commands have changed, the records among
        # those arguments may lack new fields, although the schema of the timers' table is the same.
        if not self._has_calls(release):
            names -= release.shape.timers.keys()
        return {name for name in names if entry.schema[name] == release.schema[name]}

    def _has_calls(self, release: Release) -> bool:
        """Whether the catalog has the labels of all of a class's commands.

        It may have more, since timers that other releases have set may still be waiting.
        """
        return release.description.calls.items() <= self._entry.calls.items()

    def _to_record(self, release: Release) -> Description:
        """Return the description to record: the current kind, once the level allows it."""
        is_current = self.transaction.current_rules().has_own_codecs
        return release.current if is_current else release.description

    def record(self, release: Release) -> dict[str, Any]:
        """Return the fields of the `CatalogEntry` that describes a class. This stores nothing.

        A field is left out below the level at which all nodes know it.
        """
        self.follow_catalog()
        entry = self._entry
        fields = release.machine._fields
        rules = self.transaction.current_rules()
        new = self._to_record(release)

        recorded: dict[str, Any] = {"version": release.version, "schema": new.schema}
        recorded["labels"] = new.labels
        recorded["has_own_codecs"] = not new.is_former
        # `_complete_fields` compares the entry's kind of description. If `new` is the other kind,
        # it may show records that release 0.8 could not see, so we compare it too.
        recorded["complete"] = sorted(
            name
            for name in self._complete_fields(release)
            if new.schema[name] == entry.schema[name]
        )
        # The defaults of single values. One may be a record, to which `completed` adds the fields
        # that it lacks. `writer_of` gives the encoding that all nodes can read at this level.
        recorded["defaults"] = {
            name: packb(rules.writer_of(fields.forms[name]).completed(stored))
            for name, stored in fields.defaults.items()
        }

        # No rollback leads back across a migration, so a new version starts without this list.
        if entry.version == release.version:
            recorded["former"] = self._former_checksums(release, new)
        if rules.records_drops:
            recorded["drops"] = sorted(release.dropped)
        if rules.records_kinds:
            # A restore from a backup needs to know the ready-made class and the fields of timers.
            recorded["kinds"] = release.kinds
        if rules.keeps_removed_fields:
            recorded["removed"] = self._removed(release)
            # The labels of each command's arguments. Those of earlier classes' commands stay, since
            # timers may still wait for them.
            recorded["calls"] = entry.calls | new.calls
            # `drops` has the paths to delete, and `dropped` those that are done. Release 0.8 cannot
            # look inside some types, but marks the paths in them as done too. So when we replace
            # its kind of description, we empty the list, and the leader deletes all of them again.
            dropped = entry.dropped if new is release.description else []
            recorded["dropped"] = sorted(release.dropped.keys() & dropped)
            # The arguments that the tool `pyraft-fast log` must hide.
            recorded["secrets"] = new.secrets
            recorded["withdrawn"] = self._withdrawn(release)
            recorded["texts"] = self._texts(new)
            # A field needs first defaults only until it is complete. Timers get none: the defaults
            # of their arguments come from the writes' types, and not from the table's type.
            due = {*new.with_defaults} - {*recorded["complete"], *release.shape.timers}
            recorded["first_defaults"] = {
                name: self._first_defaults(release, name, new) for name in due
            }
        return recorded

    def _former_checksums(self, release: Release, new: Description) -> list[int]:
        """Return the checksums of the classes to which the program can roll back from this one."""
        entry = self._entry
        latest = [catalog.checksum([entry.schema, entry.labels])] if entry.schema else []
        former = [*dict.fromkeys([*entry.former, *latest])][-FORMER_MAX:]
        if self._retyped(release):
            # Earlier classes could not read what the retyped field is going to hold, so no rollback
            # remains. Only -1 stays, which is no checksum. It marks a state from level 2, whose
            # Redis clients must keep getting that level's answers.
            return [at for at in former if at < 0]
        # Suppose classes A and B differ only in ways that release 0.8's description does not show,
        # so that they share a `former_checksum`. When we record A's current description, we drop
        # that checksum. Otherwise `is_former` would take B for a rollback, and B's types would go
        # unchecked.
        return [at for at in former if new.is_former or at != release.former_checksum]

    def _texts(self, description: Description) -> dict[str, dict[str, bool]]:
        """Return which strings of a class count as plain `str`, by field and path.

        A class is refused if it gives a plain string a type that may rewrite it, like `HttpUrl`. So
        once a class of this version has had such a type, the string never counts as plain again.
        Otherwise that class could not be deployed again after a rollback.
        """
        known = self._entry.texts if description.shape.version == self._entry.version else {}
        return {
            name: {path: own[path] and known.get(name, {}).get(path, True) for path in own}
            for name, own in description.texts.items()
            if own
        }

    def _replaced(self, release: Release) -> list[str]:
        """The fields that the migration to a class converts or drops."""
        shape = release.shape
        return [*shape.steps, *shape.drops] if release.version != self._entry.version else []

    def _removed(self, release: Release) -> Schema:
        """The fields whose data stay while a class is in charge that does not declare them."""
        entry = self._entry
        removed = dict(self._entry.removed)
        migrated = release.migrated if release.version != entry.version else ()
        schema = entry.schema_with_removed
        # Besides the recorded fields, look at removed ones that this class declares again. Their
        # records may come back with fewer fields than they were stored with.
        for name in sorted(entry.schema.keys() | (schema.keys() & release.schema.keys())):
            if self.holds(name, schema):
                removed |= release.evolution(name, entry).removed

        # A field leaves the list when it is declared again, or when a migration deals with its
        # top-level field, which is the path up to the first "." or "[". `proper_paths` usually
        # returns the path itself. In a very large type, a record is described at only one of its
        # paths, which the new class may have changed.
        declared = set(release.schema)
        for name, described in release.schema.items():
            declared |= record_fields(name, described)
        return {
            proper: described
            for path, described in removed.items()
            for proper in self._to_record(release).proper_paths(path, removed)
            if proper not in declared and re.split(r"[.[]", path)[0] not in migrated
        }

    def _withdrawn(self, release: Release) -> dict[str, Labels]:
        """The enum members that stored values and timers may have, though this class lacks them.

        If REFUNDED = 4 is rolled back, orders may still hold a 4. No later member may take it.
        """
        entry = self._entry
        schema = self._entry.schema_with_removed
        # `withdrawn(before, now)` returns the members whose numbers `now` lacks. We pass those
        # that were withdrawn earlier, and those of the recorded class. A field that is empty, or
        # that the migration converts or drops, keeps no old numbers.
        members = {
            name: withdrawn(
                [entry.withdrawn_from(name), entry.labels.get(name, {})],
                release.labels.get(name, {}),
            )
            for name in schema.keys() - self._replaced(release)
            if self.holds(name, schema)
        }
        if release.shape.timers:
            for name, new in (entry.calls | release.description.calls).items():
                before = [entry.withdrawn.get(f"{name}()", {}), entry.calls.get(name, {})]
                # A key like "ship()" stands for the arguments of the timers that call `ship`.
                members[f"{name}()"] = withdrawn(before, new)
        return {name: lost for name, lost in members.items() if lost}

    def _retyped(self, release: Release) -> set[str]:
        """The fields to which a class gives a type that does not include their old one.

        We do not check that they are empty. If one has data, `_problems` refuses the class.
        """
        entry = self._entry
        if entry.version != release.version or self.is_former(release):
            return set()
        names = entry.schema.keys() & release.schema.keys()
        return {name for name in names if release.losses(name, entry)}

    def is_former(self, release: Release) -> bool:
        """Whether a class has been in charge before, so that deploying it is a rollback."""
        former = self._entry.former
        if not former:
            return False
        # A class that turns `str` into `HttpUrl` has the same checksum, but would rewrite stored
        # strings. `parsed_texts` finds those. Such a class must not pass for a rollback, because a
        # rollback skips the checks of types.
        if any(release.parsed_texts(name, self._entry) for name in release.description.texts):
            return False
        return release.description.checksum in former or release.former_checksum in former

    def is_recorded(self, release: Release) -> bool:
        """Whether the catalog describes this very class."""
        entry = self.entry
        if entry.version != release.version or release.description is not self._to_record(release):
            return False
        if entry.schema != release.schema:
            return False

        rules = self.transaction.current_rules()
        if rules.records_kinds and entry.kinds != release.kinds:
            return False
        if rules.records_drops and entry.drops != sorted(release.dropped):
            return False
        # This rule begins at level 6, like `keeps_removed_fields`, under which `record` sets these
        # three fields. If we asked for more than it sets, the leader would record for ever.
        if rules.records_timer_calls and not (
            self._has_calls(release)
            and entry.secrets == release.description.secrets
            and entry.texts == self._texts(release.description)
        ):
            return False

        # Only the names count, since a recorded default stays when the class changes its own.
        has_defaults = entry.defaults.keys() >= release.shape.defaults.keys()
        # If the class no longer drops a path, the entry must stop listing it as done. Otherwise a
        # later class that drops it again could skip the deletion.
        has_drops = release.dropped.keys() >= {*entry.dropped}
        return has_defaults and has_drops and entry.labels == release.labels

    def _dropping(self, release: Release) -> list[str]:
        """Return the paths in the class's `drops` whose data have yet to be deleted.

        Even a path that is not in `entry.removed` needs one pass, since a copied record can bring a
        field into a dict that never declared it.
        """
        entry = self.entry
        if not self.transaction.current_rules().keeps_removed_fields:
            return []
        # The step "filled" takes a deleted path out of `removed`. One that is listed there again
        # may have data again.
        done = {*entry.dropped} - entry.removed.keys()
        return sorted(release.dropped.keys() - done)

    def incomplete(self, release: Release) -> list[str]:
        """The fields in whose values the leader must still store defaults, or carry out `drops`."""
        # `release.dropped` maps a path such as "users[].phone" to its field, "users".
        dropping = [release.dropped[path] for path in self._dropping(release)]
        filling = [name for name in release.with_defaults if name not in self.entry.complete]
        return filling + dropping

    def filled(self, release: Release, field: str, has_changed: bool) -> list[Any]:
        """The step that ends the completion of a field, with its arguments.

        `has_changed` says whether the completion has rewritten any value.
        """
        dropped = [path for path in self._dropping(release) if release.dropped[path] == field]
        # The feed does not report completed values. Its readers have decoded them with their
        # class's defaults, so they must start over if a generated or an earlier default was stored.
        is_news = field in release.with_generated or bool(release.part_of(field).first_defaults)
        return ["filled", field, has_changed and is_news, *dropped]

    def overruled_defaults(self) -> list[str]:
        """The single values that were never set, and keep another default than their class has."""
        release = self.releases.get(self.entry.version)
        if release is None or self.conflict:
            return []
        fields = release.machine._fields
        return [
            name
            for name, stored in release.shape.defaults.items()
            if name not in fields.data
            and packb(stored) != packb(fields.defaults[name])
            # Different bytes may decode to equal values, as when a record has gained a field. With
            # a generated default we cannot compare them, since each decoding may differ.
            and not fields.forms[name].has_generated
            and fields.forms[name].fetch(stored) != fields.forms[name].fetch(fields.defaults[name])
        ]

    def stop_views(self) -> None:
        """Stop the indexes of all classes, because the tables' contents are being replaced."""
        for release in self.releases.values():
            for table in release.tables.values():
                for derived in table.views:
                    derived.stop()

    def start_views(self) -> None:
        """Build the indexes of the class that is in charge."""
        release = self.releases.get(self.entry.version)
        if release and not self.conflict:
            for table in release.tables.values():
                for derived in table.views:
                    # All versions of a table share one list of indexes.
                    if derived.table is table:
                        derived.start()

    @property
    def version(self) -> int:
        """The version of the state; 0 if there is no state yet."""
        stated = self.entry.version or self._fields.get(VERSION)
        # Data without a stated version are from a class that declares none, which means version 1.
        if stated or self._fields or any(table.data for table in self.newest.tables.values()):
            return stated or 1
        # This also searches the tables that the newest class does not declare.
        return catalog.stored_version(self.transaction.databases, self.name)

    @property
    def active(self) -> int:
        """The version whose commands run now: that of the state, or the newest if there is none."""
        # The first two cases only spare commands the search for data that `version` may need.
        if self._entry.version and get_untracked(self._catalog, self.name) is self._stored:
            return self._entry.version
        if self.newest.version == 1:
            return self.entry.version or self._fields.get(VERSION) or 1
        return self.version or self.newest.version

    @property
    def next(self) -> Release | None:
        """The class that the next migration leads to."""
        version = self.version
        # `releases` is in ascending order, so this is the lowest version above the stored one.
        return next(
            (release for release in self.releases.values() if 0 < version < release.version), None
        )

    @property
    def schema(self) -> Schema:
        """The types that the state was stored with, as far as they are known."""
        release = self.releases.get(self.version)
        return self.entry.schema or (release.schema if release else {})

    @property
    def described(self) -> catalog.CatalogEntry:
        """The state as a migration finds it, with the fields that are no longer declared."""
        release = self.releases.get(self.version)
        known = self.entry.labels or (release.labels if release else {})
        entry = self.entry.but(version=self.version, schema=self.schema, labels=known)
        return entry.but(schema=entry.schema_with_removed)

    def holds(self, field: str, schema: Schema) -> bool:
        """Whether anything is stored for a field of the schema."""
        if TABLE in schema[field]:
            return bool(self.transaction.databases.enter(f"{self.name}.{field}").data)
        return field in self._fields

    def examine(self) -> None:
        """Compare the program with the state, and set `conflict`."""
        if self._followed_rules is not self.transaction.current_rules():
            self.follow_catalog()
        version = self.version
        release = self.releases.get(version)
        self.conflict = self._unknown(version) if version and release is None else ""
        if release is None:
            return

        if problems := self._problems(release):
            self.conflict = self._conflict_text(version, problems)

        # An empty field may change its type freely, but must stay empty until all nodes agree.
        retyped = self._retyped(release)
        release.machine._fields.retyped = retyped - release.tables.keys()
        for name, table in release.tables.items():
            table.retyped = {table.store_name} if name in retyped else set()

    def _problems(self, release: Release) -> list[str]:
        """Return why a class would misread the state of its own version, or calls made for it."""
        entry = self.entry
        problems = [
            f"{name} is still being converted"
            for name in entry.converting
            if not (entry.is_computed or name in release.shape.steps)
        ]

        # A rollback must stay possible, even though the newer class has widened a type.
        if not self.is_former(release):
            problems += [loss for name in entry.schema for loss in self._losses(release, name)]
            # A removed field that is declared again must fit the data that it has left behind.
            for name in release.schema.keys() & entry.removed.keys():
                problems += release.losses(name, entry)

        # Callers with the recorded class send enum members by number, so the numbers must stay.
        # Other changes to a write's parameters matter only if a stored timer calls that write.
        problems += release.misread_calls(entry)
        for name in entry.calls:
            changes = release.timer_losses(name, entry)
            tables = [release.tables[field] for field in release.shape.timers] if changes else []
            if any(name in commands_in(table) for table in tables):
                problems += changes
        return problems

    def _conflict_text(self, version: int, problems: list[str]) -> str:
        # Some losses already name their remedy: an annotation, or an enum member to declare again.
        is_advised = "Stored(" in problems[0] or REDECLARE in problems[0]
        advice = "For any other change," if is_advised else "Undo the change, or"
        text = (
            f"{self.name} was stored with other fields than this program's version {version} "
            f"has: {'; '.join(problems[:3])}. {advice} make it version {version + 1} with a "
            "migration"
        )

        # Release 0.8 records a type as CUSTOM if it leaves that type to pydantic, which depends on
        # the version of Python. So a new Python alone can cause this conflict. RAFT.UPGRADE raises
        # the level, after which the catalog gets the current kind of description.
        if f"stored as {CUSTOM}" in text:
            text += (
                ". If only Python has changed, first run this program on the earlier Python, "
                "and send RAFT.UPGRADE"
            )
        return text

    def _losses(self, release: Release, field: str) -> list[str]:
        return release.losses(field, self.entry) if self.holds(field, self.entry.schema) else []

    def _unknown(self, version: int) -> str:
        known = ", ".join(map(str, self.releases))
        return f"{self.name} has version {version}; this program knows {known}"

    # Commands

    def refusal(self, name: str, version: int = 0) -> RaftException | None:
        """Return why this node cannot run a command now, or None if it can.

        A `version` is refused here only if the state has passed it. `admit` makes the full check.
        """
        active = self.active
        # `conflict` dates from the last `examine`. `active` differs from `self.version` only if the
        # machine now has no state, and then there is nothing to misread.
        if self.conflict and (active == self.version or active not in self.releases):
            return TryAgain(f"'{name}' was not executed: {self.conflict}")
        if active not in self.releases:
            return TryAgain(f"'{name}' was not executed: {self._unknown(active)}")
        if name not in self.releases[active].methods:
            having = [
                release.version for release in self.releases.values() if name in release.methods
            ]
            # The command belongs to at least one of our classes. We report the newest of them.
            return self.mismatch(name, having[-1], active)
        return self.mismatch(name, version, active) if 0 < version < active else None

    def mismatch(self, name: str, wanted: int, active: int) -> RaftException:
        """Return the error for a call that belongs to another version than the state.

        It is TryAgain if the coming migration will let the call run, and otherwise a CommandError.
        """
        text = f"'{name}' of version {wanted} was not executed: {self.name} has version {active}"
        # A caller that is ahead of the state can wait for the migration. One that is behind has
        # reason to wait only if a newer class is coming whose `since` covers its version again.
        newest = self.newest.methods.get(name) if active < self.newest.version else None
        if wanted < active and not (newest and newest.serves(wanted)):
            return CommandError(f"{text}; upgrade the caller")
        reason = self.entry.problem or "it is migrated once all nodes have the new version"
        return TryAgain(f"{text}; {reason}")

    def admit(self, release: Release, method: Method, called: str) -> bool:
        """Raise unless `method` may run now. Returns whether `stamp` has changed the state.

        `called` is the name as the caller sent it, such as "seats.sell@2". The verdict may depend
        on this program's other classes, since only one node runs the call. In old logs, every
        node runs each write, so all must reach the same verdict; see `check_pin`.
        """
        version = self.version or release.version
        if version != release.version:
            raise self.mismatch(method.name, release.version, version)
        if awaited := self.awaited():
            raise TryAgain(
                f"'{method.name}' was not executed: {self.name} is new, and waits for the "
                f"migration of {awaited}"
            )
        if method.is_write:
            self.check_writable(method.name)
        return self.admit_pin(release, method, called)

    def admit_pin(self, release: Release, method: Method, called: str) -> bool:
        """The end of `admit`: check the version in a name like "seats.sell@2", and `stamp`."""
        if "@" in called:
            self.check_pin(method, release.version, int(called.partition("@")[2]))
        return self.stamp(release)

    def check_pin(self, method: Method, version: int, wanted: int) -> None:
        """Raise unless a method of `version` means what it meant in the version `wanted`.

        `since=1` promises that a command has meant the same since version 1, and a caller sends its
        own `since` as `wanted`. Two classes' promises combine. If version 3 has `since=2` and
        version 2 has `since=1`, then version 3 serves callers that want 1. Likewise, a later class
        can vouch for the one in charge.
        """
        rules = self.transaction.current_rules()
        if not rules.computes_writes:
            # Every node runs this call, so the verdict must not depend on its other classes.
            fits = method.since <= wanted
        elif not rules.refuses_renumbered_calls and method.since == wanted:
            # `serves` excludes the versions in which an argument's enum had other numbers, even the
            # version `since` itself. From level 6, callers therefore pin a later version. Below it,
            # a caller with this very class may still pin `since`, and we must not refuse it.
            fits = True
        else:
            fits = method.serves(wanted) or self._serves_through_other(method, version, wanted)
        if not fits or wanted > version:
            raise self.mismatch(method.name, wanted, version)

    def _serves_through_other(self, method: Method, version: int, wanted: int) -> bool:
        """Whether another class's method means the same as both `method` and version `wanted`."""
        for other_version, release in self.releases.items():
            other = release.methods.get(method.name)
            if other is None or other_version < wanted or not other.serves(wanted):
                continue
            # Only the later of two classes can make a promise about the earlier one.
            if other_version > version:
                means_the_same = other.serves(version)
            else:
                means_the_same = method.serves(other_version)
            if means_the_same:
                return True
        return False

    def admit_other(self, caller: Lineage, wanted: int) -> Machine:
        """Return the machine in charge, for `self.other(...)` in a command of `caller`.

        `wanted` is the version of the class that the command names. Raises TryAgain. `_machines`
        then checks `conflict`, and limits a version below `wanted` to its unchanged commands.
        """
        transaction = self.transaction
        active = self.active
        # We accept any version in charge from `least` to `wanted`. Suppose Shop calls Bank, whose
        # version 2 is being rolled out. Shop's code names version 2 on the upgraded nodes, but must
        # go on working with version 1, so `least` is 1. If Shop was itself migrated in the release
        # that brought Bank 2, it may rely on that version. Its entry's `needs` then has the 2.
        least = min(wanted, caller.entry.needs.get(self.name, 1))
        if transaction.command.endswith(".migrate") and transaction.rules.computes_writes:
            # `migrate` needs the new class. If it stored cents in the old one, that machine's
            # converter would take them for euros, and convert them once more.
            least = wanted
        if not least <= active <= wanted or active not in self.releases:
            raise self.other_mismatch(wanted)

        if transaction.is_write:
            self.check_writable(transaction.command)
            self.stamp(self.releases[active])
        return self.releases[active].machine

    def other_mismatch(self, wanted: int) -> TryAgain:
        """The error for a command that calls a version of this machine which is not in charge."""
        return needs_other(self.transaction.command, self.name, wanted, self.active)

    def check_writable(self, name: str) -> None:
        """Raise TryAgain while the leader migrates a copy of the state."""
        if self.entry.is_frozen:
            raise TryAgain(
                f"'{name}' was not executed: {self.name} is read-only while it is migrated from "
                f"version {self.entry.version}"
            )

    def stamp(self, release: Release) -> bool:
        """Set the hidden field VERSION if the machine has no entry. Returns whether it changed.

        A new machine takes writes before the leader has recorded it. Without this field, the data
        of a class with `version=3` would be taken for version 1. The assignment is part of the
        running command, and `before` gives the field's value without that command's changes.
        """
        fields = release.machine._fields
        # This is 0 for a class that states no version. Its data count as version 1 anyway.
        version = release.machine.machine_version
        if not version or self.entry.version or fields.before(VERSION) == version:
            return False
        fields.assign(VERSION, version)
        return True
