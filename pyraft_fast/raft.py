"""Builds a `RaftNode` from the command line, and offers pyraft's names under its module path.

A program of your own either calls `make_default_node()` or adds its flags to a parser first:

    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0)
    args = raft.parse_default_args(parser)
    node = raft.RaftNode(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))
"""

import argparse
import copy
import os
import sys
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import Any

from pyraft_fast import common
from pyraft_fast._commands.handlers.databases import callers_database, database_0
from pyraft_fast._commands.handlers.signatures import Key, read_handler, write_handler
from pyraft_fast._commands.noop import idle
from pyraft_fast._commands.table import Handlers
from pyraft_fast._commands.versions import version
from pyraft_fast._config.flags import NodeParser
from pyraft_fast._node.command_line import (
    flags_in,
    is_described,
    launch_if_grouped,
    parse_default_args,
    settings_of,
)
from pyraft_fast._node.deferred import DeferredNode
from pyraft_fast._node.forgotten_variable import advice_on_variable
from pyraft_fast._node.from_flags import node_of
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

__all__ = [  # noqa: RUF022
    # Making a node
    "RaftNode", "make_default_node", "parse_default_args", "settings_of",
    # Writing handlers
    "Key", "callers_database", "database_0", "idle", "read_handler", "version", "with_booleans",
    "write_handler",
    # From `common`, as in pyraft
    "CONF_LOG_FILE_MAX", "CONF_LOG_MAX", "CONF_PING_TIMEOUT", "CONF_VOTING_TIME",
    "ERROR_APPEND_ENTRY", "ERROR_CAST", "ERROR_INVALID_PARAM", "ERROR_NOT_EXISTS", "ERROR_TYPE",
    "Future", "RaftException", "bytes_to_str", "intcast",
]  # fmt: skip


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

    def node_from(args: argparse.Namespace) -> RaftNode:
        node = node_of(args, machines, leader_tasks, handlers)
        node.args = args
        return node

    if variable is None:
        with advice_on_variable(argv):
            args = parse_default_args(parser, argv)
        if argv == sys.argv[1:]:
            launch_if_grouped(parser, args)
        return node_from(args)

    def build() -> RaftNode:
        flags = flags_in(variable)
        args = parse_default_args(copy.deepcopy(parser), flags)  # it adds our flags to the parser
        return node_from(args)

    if os.environ.get(variable, "").strip() or is_described():
        node = build()
    else:
        node = DeferredNode(build, machines=machines, leader_tasks=leader_tasks, handlers=handlers)
    node.is_shared = True
    return node


class _RaftModule(ModuleType):
    """Makes `raft.CONF_LOG_MAX = 1000` work, which is how pyraft's README sets that limit.

    A node reads the value in `common`, and a plain module would not notice the assignment.
    """

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name == "CONF_LOG_MAX":
            setattr(common, name, value)


sys.modules[__name__].__class__ = _RaftModule
