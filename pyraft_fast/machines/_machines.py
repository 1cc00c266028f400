"""Turns a program's machine classes into live objects and commands on one node.

For `Node(machines=[Orders])`, `Machines.add` does three things:

- It creates an instance of `Orders`, and one of each earlier version that the class names. Each is
  a *release*, and together they are the machine's *lineage*. The one that matches the stored state
  is active, or *in charge*.
- It tells the executor through which version's view to store the changes of each table.
- It adds a command such as `orders.add` to the handler table for each read and write.

All machines of a node share one transaction, so a write that calls another machine is atomic.

`Machines` also builds the objects that all machines share. The *executor* runs writes on the
leader, and stores their results on every node. The *feed* buffers changes for `node.changes`. The
*registry*, `versions`, holds the lineages and applies the steps of migrations.

The node calls `add` before it starts. Afterwards, `submit_pinned` sends the program's calls, and
`reading` lets other code look at a machine's state. Throughout, `kind` is a machine's class.
"""

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Any, Protocol, cast

from pyraft_fast._legacy.machines.earlier_rules import rules_of
from pyraft_fast._legacy.machines.levels import EarlierLevels
from pyraft_fast._store.results import store_change
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words, option
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._argument_fields import ArgumentFields
from pyraft_fast.machines._classes.machine import Machine, check_class
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.other_machines import EarlierMachine, OtherMachine
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._command import MachineCommand
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._feed.feed import Feed
from pyraft_fast.machines._instance import make_machine
from pyraft_fast.machines._preview import preview
from pyraft_fast.machines._reading import settled_read, waiting_read
from pyraft_fast.machines._repair_preview import preview_repair
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._state_report import report_state
from pyraft_fast.machines._versions.catalog.catalog import entry_of
from pyraft_fast.machines._versions.registry import Registry
from pyraft_fast.machines._versions.releases.class_chain import classes_of
from pyraft_fast.machines._versions.serving.admission import admit_other, other_mismatch
from pyraft_fast.machines._versions.serving.lineage import Lineage


class MachineHost(Protocol):
    """The node's interface for machines."""

    @property
    def store(self) -> Store:
        """The data of the node."""

    @property
    def random(self) -> Random:
        """The random generator of the running command."""

    @property
    def worker(self) -> Any:
        """Owner of the handler table."""


class Machines:
    """A node's machines. Every node adds them before it starts.

    `in_direct_read()` tells whether the running command is a read in its caller's thread.
    `cluster()` returns the cluster's id, or 0 until that is known. The defaults, `bool` and `int`,
    serve as functions that return False and 0. `is_drill` is the node's flag `--drill`.
    """

    def __init__(
        self,
        node: MachineHost,
        in_direct_read: Callable[[], bool] = bool,
        cluster: Callable[[], int] = int,
        is_drill: bool = False,
    ) -> None:
        self._node = node
        self._is_drill = is_drill
        self._argument_fields = ArgumentFields(
            lambda: self._transaction, lambda: self.versions.releases
        )
        # While the cluster, or a log that is replayed, is at an earlier level, this object swaps in
        # the codecs and checks of that level. So we tell it of each command, and the transaction
        # calls its `enter` whenever the level has changed.
        self._earlier_levels = EarlierLevels(self.find, self._argument_fields)
        self._transaction = MachineTransaction(
            node.store, rules_of, self._earlier_levels.enter, in_direct_read, cluster
        )
        self.feed = Feed(self._transaction)
        node.store.changes.attach_machines(on_replaced=self._replaced)
        self._executor = MachineExecutor(self._transaction, self._find_view, lambda: self.versions)
        self.versions: Registry = Registry(self._transaction, self._executor, self._earlier_levels)
        # For each store's name: its machine's lineage, and the view of each version.
        self._views: dict[str, tuple[Lineage, dict[int, StoreView]]] = {}
        self._others: dict[int, Any] = {}  # the proxies for `self.other`, by the id of the machine
        self._known: dict[type[Machine], Machine] = {}
        self.methods: dict[str, Method] = {}  # the commands of the newest classes
        self.pinned_names: dict[str, str] = {}  # such as "orders.add@2" for "orders.add"

    def _replaced(self) -> None:
        """Tell the readers of changes that all data are new, and forget which were inspected."""
        self.feed.replaced()
        for lineage in self.versions.lineages.values():
            lineage.evidence.clear()

    def __contains__(self, kind: type[Machine]) -> bool:
        return kind in self._known

    def __iter__(self) -> Iterator[type[Machine]]:
        return iter(self._known)

    def add(self, *kinds: type[Machine]) -> None:
        """Add machines to the node. Raises ConfigError for an invalid class."""
        for kind in kinds:
            check_class(kind)
            if kind is Machine:
                raise ConfigError(f"{kind!r} is not a subclass of Machine")
            if kind in self._known:
                continue
            self._refuse_redefined(kind)
            for other in self._known:
                if other.machine_name == kind.machine_name:
                    raise ConfigError(
                        f"{other.__qualname__} and {kind.__qualname__} are both called "
                        f"{kind.machine_name!r}: rename one of them, as in class "
                        f"{kind.__name__}(Machine, name='other')"
                    )
            self._add(kind)

    def _refuse_redefined(self, kind: type[Machine]) -> None:
        """Raise ConfigError if this node has another class object of the same name and module."""
        for other in self._known:
            is_namesake = (other.__module__, other.__name__) == (kind.__module__, kind.__name__)
            if is_namesake and other.machine_name == kind.machine_name:
                raise ConfigError(
                    f"{kind.__name__} was defined again, as when a notebook repeats a cell, and "
                    "this node has the earlier class: call node.shutdown() and node.join(), and "
                    "create a new node, which finds the data in the same folder"
                )

    def _add(self, kind: type[Machine]) -> None:
        """Create an instance of each version of a class, and register its stores and commands."""
        shapes = [shape_of(cls) for cls in classes_of(kind).values()]
        find_other = partial(self._other, kind.machine_name)
        machines = [
            make_machine(shape, self._transaction, find_other, self._random, self._is_drill)
            for shape in shapes
        ]
        lineage = Lineage(self._transaction, machines, self.versions, self._earlier_levels)
        self._known[kind] = lineage.newest.machine
        self.versions.add(lineage)
        self._add_stores(lineage)
        self._add_commands(lineage)

    def _add_stores(self, lineage: Lineage) -> None:
        """Record through which view each version of a machine sees each of its stores."""
        releases = lineage.releases.values()
        for release in releases:
            # Each field of timers has a hidden write, which the leader calls when a timer is due.
            self._executor.add_machine(timer.name for timer in release.shape.timers.values())
            self._others[id(release.machine)] = OtherMachine(release.machine)
            for view in release.views:
                _, by_version = self._views.setdefault(view.store_name, (lineage, {}))
                by_version[release.version] = view
                # Changes and expiries must go through the active version's view. With one version,
                # the executor can keep that view. With several, it asks `_find_view` each time, and
                # so must the callback for expiries, which replaces that of `make_machine`.
                if len(releases) == 1:
                    self._executor.add_sole_view(view)
                else:
                    self._node.store.changes.on_expired[view.store_name] = partial(
                        self._expired, view
                    )

    def _add_commands(self, lineage: Lineage) -> None:
        """Put every command that any version of a machine has into the handler table."""
        releases = lineage.releases.values()
        tables = [*lineage.newest.declared_tables.values()]
        for name in dict.fromkeys(name for release in releases for name in release.methods):
            command = MachineCommand(name, lineage, self._executor, self._argument_fields)
            command.register()
            self._node.worker.handler[name] = command.entry()
            self._earlier_levels.add(lineage, name, command.runners)
            if name in lineage.newest.methods:
                self.methods[name] = command.newest
                self.pinned_names[name] = command.newest.pinned

            # With one table, a call's first argument is probably a key of it. The server uses this
            # hint only to prefetch memory.
            if len(tables) == 1:
                for spelling in command.usual_spellings():
                    self._node.store.databases.first_keys[spelling] = tables[0].data

    def _random(self) -> Random:
        """The generator for the running command. A write that the leader executes has its own."""
        # `captured` collects such a write's changes for the log, and is None for other commands.
        return self._node.random if self._transaction.captured is None else self._executor.random

    def _find_view(self, store_name: str) -> StoreView | None:
        """The view through which the active version sees a store, if this program has one."""
        owner = self._views.get(store_name)
        if owner is None:
            return None
        lineage, views = owner
        return views.get(lineage.active)

    def _expired(self, view: StoreView, name: str, stored: object) -> None:
        """Report an expiry through the class in charge, since the key has that class's meaning."""
        in_charge = self._find_view(view.store_name)
        (view if in_charge is None else in_charge).expired(name, stored)

    def earlier_views(self, kind: type[Machine]) -> list[StoreView]:
        """The views through which the earlier versions of a class see their stores."""
        lineage = self.versions.lineages[kind.machine_name]
        return [
            view
            for release in lineage.releases.values()
            if release is not lineage.newest
            for view in release.views
        ]

    def remove_items(self, store_name: str, names: list[str]) -> None:
        """Remove items of a table on this node, even if the program lacks the machine's class.

        The operator's command that removes timers uses this. Like a write, it updates the indexes
        and the feed, and raises TryAgain while a migration refuses the machine's writes.
        """
        machine = store_name.partition(".")[0]
        if entry_of(self._transaction.databases, machine).is_frozen:
            raise TryAgain(f"{machine} is read-only while it is migrated")
        # A value of None deletes an item. No deadlines are set, and no items change position.
        self._executor.store([store_change(store_name, dict.fromkeys(names), {}, ())])

    def find[M: Machine](self, kind: type[M]) -> M:
        """This node's instance of a class. Raises ConfigError if it has none."""
        machine = self._known.get(kind)
        if machine is None:
            check_class(kind)
            self._refuse_redefined(kind)
            raise ConfigError(
                f"this node has no machine {kind.__name__}: list it when you create the node, as "
                f"in Node(..., machines=[{kind.__name__}])"
            )
        return machine  # type: ignore[return-value]

    def _other(self, caller: str, kind: type[Machine]) -> Machine:
        """Implement `self.other(kind)` for the machine `caller`: return the other's active version.

        Raises TryAgain if the versions of the two do not fit together at the moment.
        """
        lineages = self.versions.lineages
        lineage = lineages.get(kind.machine_name)
        if lineage is None:
            # The node lacks that machine, so this raises the ConfigError that says how to add it.
            return self.find(kind)
        wanted = kind.machine_version or 1  # a class that states no version has version 1
        transaction = self._transaction
        try:
            # This raises if the active version is newer than `wanted`, or older than the caller can
            # work with. In a write, it also raises while a migration refuses that machine's writes.
            machine = admit_other(lineage, lineages[caller], wanted)
            if lineage.conflict:  # the reason why this program cannot use the stored state
                raise TryAgain(f"'{transaction.command}' was not executed: {lineage.conflict}")
        except TryAgain as error:
            # `uncatchable` makes the command fail even if the program catches the error.
            raise transaction.uncatchable(error) from None
        other: Any = self._others[id(machine)]
        if (machine.machine_version or 1) < wanted:
            # The other machine is not migrated yet, so only its unchanged commands may be called.
            other = EarlierMachine(other, kind, other_mismatch(lineage, wanted))
        return cast(Machine, other)

    def submit_pinned(self, submit: Callable[[list[Any]], Future], words: list[Any]) -> Future:
        """Submit a call under a name with this program's version, such as `orders.add@2`.

        It is then refused, and not misread, if the cluster runs a version that does not fit.
        """
        words[0] = self.pinned_names[words[0]]
        return submit(words)

    def report_state(self, words: Words) -> str:
        """The reply to RAFT.STATE. Call it in a read."""
        lineage = self._lineage_named(str(words[1]))
        if len(words) < 5 or option(words[3]) != "REPAIR":
            return report_state(lineage, self.reading, words)

        def state(machine: Machine) -> str:
            return preview_repair(lineage, str(words[2]), words[4])

        shown: str = settled_read(lineage, state)()
        return shown

    def _lineage_named(self, name: str) -> Lineage:
        lineages = self.versions.lineages
        if name not in lineages:
            known = ", ".join(sorted(lineages)) or "none"
            raise CommandError(f"this node has no machine {name!r:.100}; it has {known}")
        return lineages[name]

    def preview(self, name: str, section: str, offset: int, key: str | None) -> Any:
        """Some of a machine's state, for the status page. Call it in a read."""
        release = self._lineage_named(name).newest

        def state(machine: Machine) -> Any:
            return preview(release, section, offset, key)

        return self.reading(release.shape.kind, state)()

    def reading[M: Machine](
        self,
        kind: type[M],
        look: Callable[[M], Any],
        patience: tuple[float | None, Any] | None = None,
    ) -> Callable[[], Any]:
        """Return a function that runs `look(machine)` as a read of the newest class.

        Until that class is in charge, the function raises TryAgain. With `patience`, it blocks its
        caller instead: that is a timeout in seconds, and the result to give after it.
        """
        lineage = self.versions.lineages[self.find(kind).machine_name]
        if patience is None:
            return settled_read(lineage, look)
        return waiting_read(lineage, look, *patience)
