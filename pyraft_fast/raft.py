"""Builds a `RaftNode` from the command line, and offers pyraft's names under its module path.

A program of your own either calls `make_default_node()` or adds its flags to a parser first:

    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0)
    args = raft.parse_default_args(parser)
    node = raft.RaftNode(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))
"""

import argparse
import copy
import logging
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import Any

from pyraft_fast import common
from pyraft_fast._commands.handlers.databases import callers_database, database_0
from pyraft_fast._commands.handlers.signatures import Handlers, Key, read_handler, write_handler
from pyraft_fast._commands.noop import idle
from pyraft_fast._commands.versions import version
from pyraft_fast._config.flags import NodeParser
from pyraft_fast._config.settings import Settings
from pyraft_fast._node.arguments import own_arguments
from pyraft_fast._node.command_line import (
    flags_in,
    is_described,
    launch_if_grouped,
    parse_default_args,
    settings_of,
)
from pyraft_fast._node.deferred import DeferredNode
from pyraft_fast._node.forgotten_variable import advice_on_variable
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import locked_if_free
from pyraft_fast._storage.manifest import forget_log
from pyraft_fast.common import (
    CONF_LOG_FILE_MAX,
    CONF_LOG_MAX,
    CONF_PING_TIMEOUT,
    CONF_VOTING_TIME,
    ERROR_APPEND_ENTRY,
    ERROR_CAST,
    ERROR_INVALID_PARAM,
    ERROR_NOT_EXISTS,
    ERROR_TYPE,
    Future,
    RaftException,
    bytes_to_str,
    intcast,
)
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.node import RaftNode
from pyraft_fast.protocol.replies import with_booleans

__all__ = [
    "CONF_LOG_FILE_MAX",
    "CONF_LOG_MAX",
    "CONF_PING_TIMEOUT",
    "CONF_VOTING_TIME",
    "ERROR_APPEND_ENTRY",
    "ERROR_CAST",
    "ERROR_INVALID_PARAM",
    "ERROR_NOT_EXISTS",
    "ERROR_TYPE",
    "Future",
    "Key",
    "RaftException",
    "RaftNode",
    "bytes_to_str",
    "callers_database",
    "database_0",
    "idle",
    "intcast",
    "logging",
    "make_default_node",
    "os",
    "parse_default_args",
    "read_handler",
    "settings_of",
    "socket",
    "sys",
    "threading",
    "time",
    "version",
    "with_booleans",
    "write_handler",
]


def make_default_node(
    parser: argparse.ArgumentParser | None = None,
    argv: Sequence[str] | None = None,
    machines: Sequence[type[Machine]] = (),
    leader_tasks: Sequence[Callable[..., Any]] = (),
    variable: str | None = None,
    handlers: Handlers = (),
) -> RaftNode:
    """Build the node that the command line asks for, not yet started.

    `parser` may hold flags of your own; the parsed arguments are kept as `node.args`. If it has a
    flag that a node has too, such as `--dir`, give the node that setting in its variable.

    `machines` are replicated alongside the Redis data, and `leader_tasks` run while the node leads.
    If the command line belongs to something else, such as a web server, `variable` names an
    environment variable with the flags: NODE="-i 1 -a 127.0.0.1:5010". The server's workers then
    share the node, and a missing variable is an error only when the node starts. `handlers` are
    functions with `@write_handler` or `@read_handler`. To choose their commands' names, pass a
    dict, as in `handlers={"cart-add": order}`.
    """
    if parser is None:
        parser = NodeParser(
            prog=variable,
            usage="%(prog)s [-a IP:PORT] [-i ID] [-e LIST] [--dir FOLDER] [FLAG ...]",
            description="A node of a replicated Redis-like store.",
        )
    if variable is None:
        with advice_on_variable(argv):
            args = parse_default_args(parser, argv)
        if argv == sys.argv[1:]:
            launch_if_grouped(parser, args)
        return node_of(args, machines, leader_tasks, handlers)

    def build() -> RaftNode:
        flags = flags_in(variable)
        args = parse_default_args(copy.deepcopy(parser), flags)  # it adds our flags to the parser
        return node_of(args, machines, leader_tasks, handlers)

    if os.environ.get(variable, "").strip() or is_described():
        node = build()
    else:
        node = DeferredNode(build, machines=machines, leader_tasks=leader_tasks, handlers=handlers)
    node.is_shared = True
    return node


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
    node.args = args
    own = own_arguments(args)
    node.settings.config_file = os.path.abspath(own.raft_config) if own.raft_config else ""
    node.settings.redis_files = getattr(own, "raft_redis_files", {})
    node.settings.redis_refusal = getattr(own, "raft_redis_refusal", "")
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


class _Front(ModuleType):
    """Forwards `raft.CONF_LOG_MAX = 1000` to `common`, where the value is read."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name.startswith("CONF_"):
            setattr(common, name, value)


sys.modules[__name__].__class__ = _Front
