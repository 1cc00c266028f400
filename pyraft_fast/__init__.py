"""pyraft-fast keeps a program's state on several hosts. You write a class; Raft replicates it.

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

# The names are lazy, so that a client, a tool or pytest does not load a whole node.
from pyraft_fast._version import VERSION as __version__
lazy from pyraft_fast import raft, resp
lazy from pyraft_fast._calling.snapshots import open_snapshot
lazy from pyraft_fast._commands.acl.login import Login
lazy from pyraft_fast._server.tasks.services import Service
lazy from pyraft_fast.errors import RaftException
lazy from pyraft_fast.future import Future
lazy from pyraft_fast.machines._changes import Change, Changes
lazy from pyraft_fast.machines._classes.machine import Machine, converts, read, write
lazy from pyraft_fast.machines._classes.timers import Timer, Timers
lazy from pyraft_fast.machines._feed.dict_changes import DictChange
lazy from pyraft_fast.machines._feed.feed import Position
lazy from pyraft_fast.machines._indexes.index import Index, Page
lazy from pyraft_fast.machines._values.stored import Stored
lazy from pyraft_fast.machines._values.table import Leases, Table
lazy from pyraft_fast.node import RaftNode
lazy from pyraft_fast.node import RaftNode as Node
lazy from pyraft_fast.raft import make_default_node, parse_default_args

__all__ = [
    "Change", "Changes", "DictChange", "Future", "Index", "Leases", "Login", "Machine", "Node",
    "Page", "Position", "RaftException", "RaftNode", "Service", "Stored", "Table", "Timer",
    "Timers", "__version__", "converts", "make_default_node", "open_snapshot", "parse_default_args",
    "raft", "read", "resp", "write",
]  # fmt: skip
