"""The node, as the server sees it.

The public `RaftNode` is built on this package, which therefore cannot import it. `Host` lists the
little that the server needs from it. Tests implement it with something smaller.
"""

import logging
from collections.abc import Mapping
from threading import RLock
from typing import Any, Protocol

from pyraft_fast._commands.gate import Gate
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.store import Store

logger = get_logger(__name__)


class Host(Protocol):
    """A node. It may also have callbacks such as `on_leader`, each of which is optional."""

    @property
    def nid(self) -> str:
        """The node's id, used in thread names and log lines."""

    @property
    def store(self) -> Store:
        """The state machine."""

    @property
    def command_gate(self) -> Gate:
        """Decides whether a command may run. It outlives a replica, since workers' ports use it."""

    @property
    def data_lock(self) -> RLock:
        """Held while handlers run."""

    @property
    def worker_map(self) -> Mapping[int, Any]:
        """Workers (handler tables) by offset; 0 is the main one."""

    def log_info(self, msg: str) -> None:
        """Log with the node's prefix."""

    def log_warn(self, msg: str) -> None:
        """Log with the node's prefix."""

    def log_error(self, msg: str) -> None:
        """Log with the node's prefix."""

    def fail(self, text: str, status: int) -> None:
        """The node cannot go on: log `text`, stop without waiting, exit with `status`."""


def log_line(host: Host, level: int, text: str) -> None:
    """Log a line that consensus sent, with the node's prefix."""
    if level >= logging.ERROR:
        host.log_error(text)
    elif level >= logging.WARNING:
        host.log_warn(text)
    elif level >= logging.INFO:
        host.log_info(text)
    else:
        logger.debug("%s", text)
