"""Has mypy check that our classes fit the protocols by which lower layers know them.

Usually mypy does that where an object is passed. These objects travel through a handler table, a
dict or a cast, so a renamed method would go unnoticed. Nothing runs this file.
"""

from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.groups import SiblingNodes
from pyraft_fast._commands.upgrades import VersionedMachines
from pyraft_fast._output.statistics import CommandCounts
from pyraft_fast._server.clients.features.permissions import ClientIdentity
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast._server.groups.commands import LinkCaller
from pyraft_fast._server.groups.local_node import NodeParts
from pyraft_fast._server.groups.siblings import Siblings
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.dict_views import ViewedTable
from pyraft_fast.node import RaftNode
from pyraft_fast.worker._listener import WorkerHost


def as_admin_host(real: RaftNode) -> AdminHost:
    return real


def as_replica_host(real: RaftNode) -> NodeParts:
    return real


def as_worker_host(real: RaftNode) -> WorkerHost:
    return real


def as_versioned_machines(real: Machines) -> VersionedMachines:
    return real


def as_sibling_nodes(real: Siblings) -> SiblingNodes:
    return real


def as_link_caller(real: ClientIdentity) -> LinkCaller:
    return real


def as_command_counts(real: CommandStats) -> CommandCounts:
    return real


def as_viewed_table(real: StoredDict) -> ViewedTable:
    return real
