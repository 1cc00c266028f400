"""pyraft-fast: a replicated, linearizable state machine that speaks the Redis protocol.

from pyraft_fast import raft

node = raft.make_default_node()
node.worker.handler["cas"] = [do_cas, "we", 3, 3]
node.start()
node.join()

The names below are loaded when they are first used: the consensus process imports this package
too, and must not load the serving side with it.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from pyraft_fast._version import VERSION as __version__

if TYPE_CHECKING:
    from pyraft_fast import raft, resp
    from pyraft_fast._commands.acl.login import Login
    from pyraft_fast._server.tasks.services import Service
    from pyraft_fast.errors import RaftException
    from pyraft_fast.future import Future
    from pyraft_fast.machines.index import Index, Page
    from pyraft_fast.machines.machine import Machine, converts, read, write
    from pyraft_fast.machines.table import Leases, Table
    from pyraft_fast.machines.timers import Timers
    from pyraft_fast.node import RaftNode
    from pyraft_fast.node import RaftNode as Node
    from pyraft_fast.raft import make_default_node, parse_default_args

__all__ = [
    "Future",
    "Index",
    "Leases",
    "Login",
    "Machine",
    "Node",
    "Page",
    "RaftException",
    "RaftNode",
    "Service",
    "Table",
    "Timers",
    "__version__",
    "converts",
    "make_default_node",
    "parse_default_args",
    "raft",
    "read",
    "resp",
    "write",
]

_HOMES = {
    "Future": "future",
    "Index": "machines.index",
    "Leases": "machines.table",
    "Login": "_commands.acl.login",
    "Machine": "machines.machine",
    "Node": "node",
    "Page": "machines.index",
    "RaftException": "errors",
    "RaftNode": "node",
    "Service": "_server.tasks.services",
    "Table": "machines.table",
    "Timers": "machines.timers",
    "converts": "machines.machine",
    "make_default_node": "raft",
    "parse_default_args": "raft",
    "read": "machines.machine",
    "write": "machines.machine",
}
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
