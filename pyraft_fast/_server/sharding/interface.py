"""The entry point of this package: all that the rest of a node may import from it.

Every node loads it at startup. A log entry can turn a running cluster into group 0, and applying
an entry must not import anything.
"""

from __future__ import annotations

from pyraft_fast._server.sharding.agent import Agent
from pyraft_fast._server.sharding.backups import group_logs, refuse_old_groups, refuse_part
from pyraft_fast._server.sharding.commands import COMMANDS, GroupCommands
from pyraft_fast._server.sharding.replica import Replica
from pyraft_fast._server.sharding.router import ARRIVING, Router
from pyraft_fast._server.sharding.siblings import is_launched
from pyraft_fast._server.sharding.slot_checks import slot_checked, slot_checked_entry
from pyraft_fast._server.sharding.slots import NONE
from pyraft_fast._server.sharding.state import ENTRY, FIRST, FROZEN
from pyraft_fast._server.sharding.trust import ProofState
from pyraft_fast._server.sharding.views import TopologyView

__all__ = [
    "ARRIVING", "COMMANDS", "ENTRY", "FIRST", "FROZEN", "NONE", "Agent", "GroupCommands",
    "ProofState", "Replica", "Router", "TopologyView", "group_logs", "is_launched",
    "refuse_old_groups", "refuse_part", "slot_checked", "slot_checked_entry",
]  # fmt: skip
