"""The log entries that change a machine's catalog entry, as every node applies them.

A step takes effect only if the catalog entry still has the serial that it names. So one that is
proposed twice, or by two leaders, runs once. The exception is `_store_defaults`, which is safe to
repeat. Applying a step runs no converter and no `migrate`, so a node needs no class for it.

Actions are looked up by the name in the log, so they cannot be renamed. The usual sequences are:

    a new class of the same version    note, fill ..., filled
    a small migration                  switched
    large converters                   load ..., switched, move ...
    a large `migrate`                  note (freeze), load ..., replace; in between, extend ...

A spare store holds new values until they are in place, or old data until `discard` has freed them.
Before a switch, `entry.spare` lists the stores that `load` is filling. If the old class writes an
item meanwhile, the leader sends its converted value again, in a later `load` or with the switch.
After the switch, `entry.spare` lists only old data, and `entry.converting` has the tables whose new
values still wait for `move`. Between jobs, the leader discards all that `entry.spare` lists.

Setting the agreement with `store.agree`, even unchanged, makes the node examine its machines.
"""

import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._store import ttl_pause
from pyraft_fast._store.agreement import MACHINES, read_value
from pyraft_fast._store.computed import outdate
from pyraft_fast._store.kinds import SPARE
from pyraft_fast._store.store import Store
from pyraft_fast.machines._state.encoded_store import EncodedStore
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions.catalog.catalog import (
    CatalogEntry,
    decode,
    entry_of,
    stored_version,
)
from pyraft_fast.machines._versions.serving.completion import is_unchanged
from pyraft_fast.machines._versions.serving.conversion import END
from pyraft_fast.machines._versions.serving.default_writer import DEFAULTS_STEP
from pyraft_fast.machines._versions.serving.lineage import Lineage
from pyraft_fast.machines._versions.serving.stores import swap


class Step(NamedTuple):
    """A parsed log entry, such as ["migrate", "shop", 7, "move", "orders", 4000]."""

    # MIGRATE, or COMPUTED_STEP for a switch whose `migrate` the leader's write pipeline must run.
    # Old logs also have `Release.old_log_command` here.
    command: str
    machine: str
    serial: int  # for DEFAULTS_STEP, the machine's version instead
    action: str  # the name of a method of `MigrationSteps`, or DEFAULTS_STEP
    arguments: list[Any]

    @classmethod
    def parse(cls, words: list[Any]) -> Step:
        command, machine, serial, action, *arguments = words
        return cls(command, machine, serial, action, arguments)


def step_words(lineage: Lineage, command: str, action: str, *arguments: Any) -> list[Any]:
    """Return the log entry for a machine's next step."""
    return [command, lineage.name, lineage.entry.serial, action, *arguments]


class MigrationSteps:
    """Applies one step. Each action returns the new catalog entry."""

    def __init__(
        self, transaction: MachineTransaction, machine: str, lineages: dict[str, Lineage]
    ) -> None:
        self._transaction = transaction
        self._databases = transaction.databases
        self._machine = machine
        self._lineages = lineages
        self._entry = entry_of(transaction.databases, machine)
        self._has_switched = False
        # The changes that a switch makes to the agreement's commands. Only old logs have any, and
        # `_legacy` applies their steps with a subclass of this class.
        self._command_changes: dict[str, Any] = {}

    def apply(self, serial: int, action: str, *arguments: Any) -> None:
        """Run a step, unless another one came first."""
        before, store = self._entry, self._transaction.store
        if action == DEFAULTS_STEP:
            self._store_defaults(serial, *arguments)
            return
        # Old logs have other steps, which `_legacy` applies. One that was proposed just before the
        # level rose may arrive here, and is ignored.
        if serial != before.serial or not hasattr(self, action):
            return

        # The leader may have computed writes that follow in the log from the state before this
        # step. `outdate` makes all nodes skip their results, so that they run again.
        outdate(store)
        lineage = self._lineages.get(self._machine)
        # These two decide which commands this node can run, so we compare them after the step.
        usable = lineage and (lineage.active, lineage.conflict)
        after: CatalogEntry = getattr(self, action)(*arguments).but(serial=serial + 1)
        # Nodes compare this digest, and so notice if the step has had another effect on one.
        store.outcome.add([after.version, after.converting])
        self._databases.change(
            MACHINES, MIGRATE, lambda catalog: catalog.put(self._machine, after.encode())
        )

        if lineage is not None:
            lineage.step_applied(action, arguments)
        if self._has_switched:
            self._announce_switch(lineage)
        elif lineage is not None and before.recorded_class != after.recorded_class:
            lineage.examine()
            lineage.start_indexes()
            if (lineage.active, lineage.conflict) != usable:
                # Setting the same agreement makes the node look at its machines' commands again.
                store.agree(store.agreement)

    def _announce_switch(self, lineage: Lineage | None) -> None:
        """Tell the indexes, waiting callers, the feed and the node that the version has changed."""
        store = self._transaction.store
        if lineage is not None:
            lineage.stop_indexes()
            store.tracker.listeners.touch(lineage.version_key)
        if self._transaction.feed is not None:
            self._transaction.feed.replaced()

        # `agree` makes the node check the new class and start its indexes. A proposed agreement
        # takes effect only if it names the present one's `index`. So setting that to the current
        # log index, `store.version`, voids those that were proposed before the switch.
        commands = {**store.agreement.commands}
        for name, encoded_version in self._command_changes.items():
            commands.pop(name, None)
            if encoded_version:
                commands[name] = read_value(encoded_version)
        store.agree(store.agreement._replace(commands=commands, index=store.version))

    def note(self, encoded_entry: bytes) -> CatalogEntry:
        """Store the entry that the leader has sent, with a new schema, a problem or a freeze."""
        # A note moves no items, so it must not change a conversion's progress.
        entry = decode(encoded_entry).but(converting=self._entry.converting)
        # A note must not change the version of existing data. A machine that was empty when the
        # note was proposed may since have been written by a class of another version.
        is_current = stored_version(self._databases, self._machine) in (0, entry.version)
        return entry if is_current else self._entry

    # Storing defaults; see `completion`

    def fill(self, store_name: str, items: list[Any]) -> CatalogEntry:
        """Replace values by their complete form, unless a command has written them since.

        `items` is a flat list of (name, old value or its hash, new value).
        """
        names = items[::3]

        def put(store: Store) -> None:
            for name, old, new in zip(names, items[1::3], items[2::3], strict=True):
                if is_unchanged(store.data.get(name), old):
                    # Unlike an assignment, `keep` preserves the item's deadline.
                    store.data.keep(name, new)

        EncodedStore(store_name, self._transaction).rewrite(names, MIGRATE, put)
        return self._entry

    def _store_defaults(self, version: int, store_name: str, items: list[Any]) -> None:
        """Apply a `fill` that any node may send for its reads; see `default_writer`.

        This step has the machine's version in place of a serial, and does not raise the serial,
        which would void the leader's step that is under way. A frozen machine ignores it: the
        child's result would overwrite the defaults after a read had seen them.
        """
        if version == stored_version(self._databases, self._machine) and not self._entry.is_frozen:
            outdate(self._transaction.store)
            self.fill(store_name, items)

    def filled(self, field: str, restarts_feed: bool, *dropped: str) -> CatalogEntry:
        """Record that a field has all its defaults, and that the paths in `dropped` are deleted.

        `fill` does not report to the feed. So the leader sets `restarts_feed` if it has stored
        defaults that the feed's readers cannot work out from their class.
        """
        if restarts_feed and self._transaction.feed is not None:
            self._transaction.feed.replaced()
        entry = self._entry
        return entry.but(
            complete=sorted({*entry.complete, field}),
            first_defaults={
                name: paths for name, paths in entry.first_defaults.items() if name != field
            },
            dropped=sorted({*entry.dropped, *dropped}),
            removed={path: old for path, old in entry.removed.items() if path not in dropped},
        )

    # Switching without a freeze, and moving converted values into place; see `conversion`

    def switched(
        self,
        encoded_entry: bytes,
        renames: list[list[str]],
        is_small: bool,
        values: dict[str, Any] | None,
        store_changes: Callable[[], None],
    ) -> CatalogEntry:
        """Put the new version in charge. A small machine's values move into place at once.

        The last two arguments are not among the step's words. `Registry.finish_switch` adds them
        from the logged result of the leader's run of the migration. `values` has the converted
        values that were not sent ahead, or is None if that run has failed.
        `store_changes` stores what `migrate` has changed.

        `renames` has the pairs of stores to swap, for tables that move to another field.
        """
        if values is None:
            return self._entry
        entry = self._entry = decode(encoded_entry)
        # Unlike `replace`, we cannot leave this to `_announce_switch`. `store_changes` updates all
        # running indexes, and those of the old class would decode the new class's values.
        if self._machine in self._lineages:
            self._lineages[self._machine].stop_indexes()

        for store_name, items in values.items():
            self._databases.enter(store_name + SPARE).data.update(items)
        for first, other in renames:
            swap(self._databases, first, other)
        # The order matters. These changes name the stores as they are after the swaps. They also
        # delete the spare value of each item that `migrate` has written, which would hide it.
        store_changes()
        # The new entry's `spare` lists the dropped tables. The swap empties them at once, and
        # `discard` frees the items later.
        for store_name in entry.spare:
            swap(self._databases, store_name, store_name + SPARE)

        self._has_switched = True
        if is_small:
            for table in entry.converting:
                self._entry = self.move(table, sys.maxsize)
        return self._entry

    def move(self, table: str, count: int) -> CatalogEntry:
        """Move some converted values from the spare store into their table.

        While a table is in `converting`, commands prefer an item's spare value, and a write deletes
        that value. So a move changes nothing that commands or indexes see, and undoes no write.
        The entry records the progress as a number up to END, at which the table is done.
        """
        store_name = f"{self._machine}.{table}"
        spare = self._databases.enter(store_name + SPARE)

        def put(store: Store) -> int:
            for _ in range(min(len(spare.data), count)):
                name, stored = spare.data.popitem()
                if name in store.data:  # or else it was removed after it was converted
                    store.data.keep(name, stored)
            # The share that is done. END is far larger than any table's length, so even one
            # remaining item keeps the result below END. `max` prevents a division by 0 and a
            # negative share.
            return END - END * len(spare.data) // max(len(store.data), len(spare.data), 1)

        progress = {
            **self._entry.converting,
            table: self._databases.change(store_name, MIGRATE, put),
        }
        if not spare.data:
            spare.flush()
        return self._entry.but(
            converting={name: done for name, done in progress.items() if done < END}
        )

    # Spare stores and frozen machines. `load` and `discard` are also used without a freeze.

    def load(self, store_name: str, items: list[Any]) -> CatalogEntry:
        """Add items to a spare store, which holds the next contents of the store `store_name`.

        They come as one flat list of (name, value, deadline), because a list for each item would
        set off full garbage collections.
        """

        def put(store: Store) -> None:
            for name, stored, deadline in zip(items[::3], items[1::3], items[2::3], strict=True):
                store.load_thawed(name, stored, deadline)

        self._databases.change(store_name + SPARE, MIGRATE, put)
        return self._entry.but(spare=sorted({*self._entry.spare, store_name}))

    def extend(self, store_names: list[str], gap_ms: int) -> CatalogEntry:
        """Add `gap_ms` to the future deadlines in these `Leases` tables and their spare stores.

        A frozen machine refuses renewals, so the leader sends this step about once a second to keep
        the leases alive (`frozen_leases`). The spare stores have the deadlines that will apply
        after `replace`.
        """
        for store_name in store_names:
            # After an outage, `ttl_pause` extends the leases of all registered tables. A command
            # registers a table when it sets a deadline, but `load` and `replace` do not. So we
            # register new tables here. From level 10 on, an `extend` precedes their first `load`.
            ttl_pause.register(self._databases, store_name)
            for store in map(self._databases.enter, (store_name, store_name + SPARE)):
                store.deadlines.postpone(gap_ms, self._transaction.store.now_ms)
        return self._entry

    def replace(self, encoded_entry: bytes, command_changes: dict[str, Any]) -> CatalogEntry:
        """Switch after a large `migrate`: exchange each loaded spare store with its store.

        The spare stores then have the old data, so they stay listed for `discard`.
        `command_changes` is empty except in old logs.

        The indexes stop only afterwards, in `_announce_switch`. That is safe because a swap calls
        no index, and no command or index build runs in the middle of a step.
        """
        if not self._entry.is_frozen:  # another leader has called the migration off
            return self._entry
        for store_name in self._entry.spare:
            swap(self._databases, store_name, store_name + SPARE)
        self._has_switched = True
        self._command_changes = command_changes
        return decode(encoded_entry).but(spare=self._entry.spare)

    def discard(self) -> CatalogEntry:
        """Delete some items of a spare store. Freeing them all at once would stall the node."""

        def delete(store: Store) -> bool:
            # The leader repeats the step until all items are gone.
            for _ in range(min(len(store.data), 4 * thresholds.migrated_items_max)):
                store.clear_ttl(store.data.popitem()[0])
            if not store.data:
                store.flush()
            return not store.data

        spare = self._entry.spare
        is_empty = self._databases.change(spare[0] + SPARE, MIGRATE, delete)
        return self._entry.but(spare=spare[1:]) if is_empty else self._entry
