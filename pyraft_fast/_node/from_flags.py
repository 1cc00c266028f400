"""Builds the node that parsed flags describe, for `make_default_node` and `pyraft-fast` itself."""

import argparse
import os
from collections.abc import Callable, Sequence
from typing import Any

from pyraft_fast._commands.table import Handlers
from pyraft_fast._config.settings import Settings
from pyraft_fast._node.arguments import own_arguments
from pyraft_fast._node.command_line import settings_of
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import locked_if_free
from pyraft_fast._storage.manifest import forget_log
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.node import RaftNode


def node_of(
    args: argparse.Namespace,
    machines: Sequence[type[Machine]] = (),
    leader_tasks: Sequence[Callable[..., Any]] = (),
    handlers: Handlers = (),
) -> RaftNode:
    """Build a node from the result of `parse_default_args`."""
    node = RaftNode(
        args.nid,
        args.addr,
        args.ensemble_map,
        machines=machines,
        leader_tasks=leader_tasks,
        handlers=handlers,
        **settings_of(args),
    )
    own = own_arguments(args)
    node.settings.record_origin(
        own.raft_config,
        getattr(own, "raft_redis_files", {}),
        getattr(own, "raft_redis_refusal", ""),
    )
    if own.load:
        node.load(own.load)
        if node.settings.load and _is_own_snapshot(own.load, node.settings):
            with locked_if_free(node.settings.folder, node.settings.nid) as is_locked:
                if is_locked:
                    forget_log(node.settings.folder, node.settings.nid)
    return node


def _is_own_snapshot(path: str, settings: Settings) -> bool:
    """Whether `-l` names one of the node's snapshots, and not a backup of an earlier cluster."""
    folder, name = os.path.split(os.path.realpath(path))
    return folder == os.path.realpath(settings.folder) and bool(
        names.snapshots([name], settings.nid)
    )
