"""pyraft-fast keeps a program's state on several machines. You write a class; Raft replicates it.

    from pyraft_fast import Machine, Node, read, write

    class Orders(Machine):
        items: dict[str, str]

        @write
        def add(self, id: str, item: str) -> None:
            self.items[id] = item

        @read
        def get(self, id: str) -> str | None:
            return self.items.get(id)

    async with Node("1", "127.0.0.1:5010", machines=[Orders]) as node:
        await node[Orders].add("a", "pen")

`pyraft-fast dev` runs a program on three nodes, and each node also speaks the Redis protocol.
Besides the names below, there are:

- `pyraft_fast.client`: clients for programs that are not nodes
- `pyraft_fast.errors`: what calls can raise
- `pyraft_fast.ready`: ready-made locks, queues, schedules and more
- `pyraft_fast.testing`: a cluster inside a test
- `pyraft_fast.raft`: pyraft's API, with a table of handler functions

A name is public if the API reference (docs/api.md) lists it. All others may change in any release.
"""

# Names are loaded when they are first used: the consensus process imports this package too, and
# must not load the serving side with it.
from importlib import import_module
from typing import TYPE_CHECKING, Any

from pyraft_fast._version import VERSION as __version__

if TYPE_CHECKING:
    from pyraft_fast import raft, resp
    from pyraft_fast._calling.snapshots import open_snapshot
    from pyraft_fast._commands.acl.login import Login
    from pyraft_fast._server.tasks.services import Service
    from pyraft_fast.errors import RaftException
    from pyraft_fast.future import Future
    from pyraft_fast.machines._changes import Change, Changes
    from pyraft_fast.machines._classes.machine import Machine, converts, read, write
    from pyraft_fast.machines._classes.timers import Timer, Timers
    from pyraft_fast.machines._feed.dict_changes import DictChange
    from pyraft_fast.machines._feed.feed import Position
    from pyraft_fast.machines._indexes.index import Index, Page
    from pyraft_fast.machines._values.stored import Stored
    from pyraft_fast.machines._values.table import Leases, Table
    from pyraft_fast.node import RaftNode
    from pyraft_fast.node import RaftNode as Node
    from pyraft_fast.raft import make_default_node, parse_default_args

__all__ = [
    "Change", "Changes", "DictChange", "Future", "Index", "Leases", "Login", "Machine", "Node",
    "Page", "Position", "RaftException", "RaftNode", "Service", "Stored", "Table", "Timer",
    "Timers", "__version__", "converts", "make_default_node", "open_snapshot", "parse_default_args",
    "raft", "read", "resp", "write",
]  # fmt: skip

_EXPORTS = {
    "_commands.acl.login": ["Login"],
    "_server.tasks.services": ["Service"],
    "_calling.snapshots": ["open_snapshot"],
    "errors": ["RaftException"],
    "future": ["Future"],
    "machines._feed.dict_changes": ["DictChange"],
    "machines._feed.feed": ["Position"],
    "machines._changes": ["Change", "Changes"],
    "machines._indexes.index": ["Index", "Page"],
    "machines._classes.machine": ["Machine", "converts", "read", "write"],
    "machines._values.stored": ["Stored"],
    "machines._values.table": ["Leases", "Table"],
    "machines._classes.timers": ["Timer", "Timers"],
    "node": ["Node", "RaftNode"],
    "raft": ["make_default_node", "parse_default_args"],
}
_HOMES = {name: home for home, names in _EXPORTS.items() for name in names}
_NAMES = {"Node": "RaftNode"}  # aliases
_MODULES = ("raft", "resp")

if not TYPE_CHECKING:  # hidden from type checkers, so that they catch misspelled names

    def __getattr__(name: str) -> Any:
        """Load a public name from its module."""
        if name in _MODULES:
            return import_module(f"pyraft_fast.{name}")
        home = _HOMES.get(name)
        if home is None:
            raise AttributeError(f"module 'pyraft_fast' has no attribute {name!r}")
        return getattr(import_module(f"pyraft_fast.{home}"), _NAMES.get(name, name))


def __dir__() -> list[str]:
    """List the lazy names too, for `help()` and completion."""
    return sorted({*globals(), *__all__})
