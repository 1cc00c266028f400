"""The machines and handlers under test, which must be the same on every node.

A test may add code at any time, and restarts and replays create new nodes. `ProgramCode` is the one
list of that code: it installs itself on each new node, and passes additions on to the running ones.

The twin process needs the same code, but functions cannot be sent to it. So we send the `Location`
of each definition, and the twin imports it from there.

A handler's *entry* is its row in a node's handler table: [function, flags, fewest arguments, most
arguments]. A decorated handler has ordinary parameters, so `adapted` wraps it in an *adapter*
that takes words. `as_written(adapter)` is the original.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from functools import cache
from typing import Any, NamedTuple

from pyraft_fast._commands.declarations import as_written, declared
from pyraft_fast._commands.handlers.signatures import adapted
from pyraft_fast._commands.table import CALLBACKS, checked_entry
from pyraft_fast.errors import ConfigError, RaftException
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.node import RaftNode
from pyraft_fast.testing._importer import MAIN, find, load
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker, Worker


class Location(NamedTuple):
    """The location of a definition."""

    module: str
    file: str
    name: str  # qualified name within the module


# The locations of the machines, and a tuple for each handler: (command name, location of its
# function, flags, fewest arguments, most arguments).
type ProgramLocations = tuple[list[Location], list[tuple[str, Location, str, int, int]]]


class NotFound(RaftException):
    """Part of the program cannot be imported by another process."""


def location_of(value: Any) -> Location:
    """Where another process finds a class or function. Raises NotFound."""
    module = sys.modules.get(str(getattr(value, "__module__", "")))
    name = str(getattr(value, "__qualname__", ""))

    # A lambda or a function from a factory is not found under its own name, but a global variable
    # may hold it.
    if module is not None and find(module, name) is not value:
        name = next((name for name, member in vars(module).items() if member is value), "")

    file = getattr(module, "__file__", None)
    if module is None or file is None or not name:
        shown = getattr(value, "__qualname__", None) or repr(value)
        raise NotFound(f"{shown} is not defined at the top of a module")

    # The twin imports the main script under another name, or its main guard would run.
    is_main = module.__name__ == "__main__"
    return Location(MAIN if is_main else module.__name__, str(file), name)


@cache
def built_in() -> dict[str, Any]:
    """The table entries of the built-in commands."""
    worker = MergedWorker(None, BaseWorker(), RedisWorker())
    return {name: worker.get_handler(name) for name in worker.names()}


def _as_written(entry: Any) -> Any:
    """Return the user's function behind an adapter, or else the entry itself, for comparing.

    A decorated function gets a new adapter each time that it is added, which is no real change.
    """
    adapter = declared(entry[0]).adapter if isinstance(entry, list) else None
    return entry if adapter is None else adapter.adapts


class BuiltIn(Worker):
    """The built-in commands. All nodes share one table, since it is slow to build."""

    def names(self) -> Iterable[str]:
        """The names of the built-in commands."""
        return built_in()

    def get_handler(self, name: str) -> Any:
        """The entry for a name, or None."""
        return built_in().get(name)


def check_machine(kind: type[Machine]) -> None:
    """Raise ConfigError for a class with which a real node would not start."""
    if refusal := refusal_of_machines([kind]):
        raise ConfigError(refusal)


class ProgramCode(MutableMapping[str, Any]):
    """The code that every replica runs. As a mapping, it holds the handlers that the test adds."""

    def __init__(
        self,
        is_used: Callable[[str], bool] | None = None,
        entries: Mapping[str, Any] | None = None,
        machines: Iterable[type[Machine]] = (),
    ) -> None:
        self._is_used = is_used  # tells whether the log has a command of some name
        self.machines: list[type[Machine]] = []
        self._entries = dict(entries or {})
        self._nodes: list[RaftNode] = []
        for kind in machines:
            self.add(kind)

    def locations(self) -> ProgramLocations:
        """Where another process can import everything from. Raises NotFound."""
        machines = [location_of(kind) for kind in self.machines]
        handlers = [
            (name, location_of(as_written(function)), flags, least, most)
            for name, (function, flags, least, most) in self._commands()
        ]
        return machines, handlers

    def _commands(self) -> Iterator[tuple[str, Any]]:
        """Yield the handlers by name, without callbacks such as `on_leader`."""
        return ((name, entry) for name, entry in self._entries.items() if name not in CALLBACKS)

    @classmethod
    def from_locations(cls, machines: Any, handlers: Any) -> ProgramCode:
        """Rebuild the program in another process, from the result of `locations`."""
        program = cls()
        for module, file, name in machines:
            program.add(load(module, file, name))
        for handler, (module, file, name), *rest in handlers:
            program[handler] = [adapted(load(module, file, name)), *rest]
        return program

    def install(self, node: RaftNode) -> None:
        """Install the program on a node, including later additions."""
        node.machines.add(*self.machines)
        node.worker.handler.update(self._entries)
        self._nodes.append(node)

    def dismiss(self, node: RaftNode) -> None:
        """Stop updating a node. One from before `Cluster.upgrade` is not listed, and is ignored."""
        if node in self._nodes:
            self._nodes.remove(node)

    def add(self, kind: type[Machine]) -> None:
        """Add a machine to all nodes."""
        if kind not in self.machines:
            check_machine(kind)
            name = getattr(kind, "machine_name", None)
            for node in self._nodes:
                # `lineages` has the node's machines by name. If the node knows the name but not
                # this class, another class has taken the name.
                if kind not in node.machines and name in node.machines.versions.lineages:
                    raise ConfigError(
                        f"this class and one that the cluster runs are both called {name!r}: call "
                        f"cluster.upgrade({kind.__name__}) to replace that one, or give this one "
                        f"another name, as in class {kind.__name__}(Machine, name='other')"
                    )
                node.machines.add(kind)
            self.machines.append(kind)

    def __getitem__(self, name: str) -> Any:
        return self._entries[name]

    def __setitem__(self, name: str, entry: Any) -> None:
        known = self._entries.get(name)
        entry = checked_entry(name, entry)

        # A replay would run the earlier commands through the new handler, and report a difference.
        is_changed = known is not None and _as_written(known) != _as_written(entry)
        if is_changed and self._is_used and self._is_used(name):
            raise ConfigError(
                f"the log of this test has {name!r} as it was before: try another handler in a "
                "test of its own"
            )
        for node in self._nodes:
            node.worker.handler[name] = entry
        self._entries[name] = entry

    def __delitem__(self, name: str) -> None:
        del self._entries[name]
        for node in self._nodes:
            del node.worker.handler[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)
