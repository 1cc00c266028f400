"""The entry point of this package: all that the rest of a node may import from it.

Every node loads it at startup. A log entry can turn a running cluster into group 0, and applying
an entry must not import anything.
"""

import argparse
from collections.abc import Sequence

from pyraft_fast._server.groups.agent import Agent
from pyraft_fast._server.groups.backups import group_logs, refuse_old_groups, refuse_part
from pyraft_fast._server.groups.commands import LINK, GroupCommands
from pyraft_fast._server.groups.keys import no_keys
from pyraft_fast._server.groups.local_node import LocalNode, NodeParts
from pyraft_fast._server.groups.router import ARRIVING, Router
from pyraft_fast._server.groups.siblings import is_launched
from pyraft_fast._server.groups.slot_checks import (
    confined_for_calls,
    confined_for_log,
    slot_checked,
    slot_checked_entry,
)
from pyraft_fast._server.groups.slots import NONE
from pyraft_fast._server.groups.state import ENTRY, FIRST, FROZEN
from pyraft_fast._server.groups.trust import ProofState
from pyraft_fast._server.groups.views import TopologyView
lazy from pyraft_fast._server.groups.launcher import launch

__all__ = [
    "ARRIVING",
    "ENTRY",
    "FIRST",
    "FROZEN",
    "LINK",
    "NONE",
    "Agent",
    "GroupCommands",
    "LocalNode",
    "NodeParts",
    "ProofState",
    "Router",
    "TopologyView",
    "confined_for_calls",
    "confined_for_log",
    "group_logs",
    "is_launched",
    "launch_groups",
    "no_keys",
    "refuse_old_groups",
    "refuse_part",
    "slot_checked",
    "slot_checked_entry",
]  # fmt: skip


def launch_groups(argv: Sequence[str], args: argparse.Namespace) -> int:
    """Run a node of each group, and return the exit status. Nodes do not load the launcher."""
    return launch(argv, args)
