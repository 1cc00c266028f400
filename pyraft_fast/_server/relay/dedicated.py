"""Forks the process in which a node with `dedicated=True` runs.

It is a copy of the worker that has won the folder's lock, so it has the program's machines,
handlers and tasks. It has none of the worker's connections: a request that the worker has answered
must end for its client, and a server's port must close with the server.
"""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import socket
import stat
import sys
import threading
from typing import Final, NoReturn, Protocol

from pyraft_fast._fork import fork_to_last
from pyraft_fast._loggers import get_logger
from pyraft_fast._platform import DESCRIPTORS
from pyraft_fast._server.process import forks
from pyraft_fast.errors import ConfigError, RaftException, StartError

logger = get_logger(__name__)

STARTED, CONFIG_ERROR, START_ERROR = b"+", b"c", b"s"  # the first byte of a report
# The terminal sends these to the whole server. The node stops after the last worker.
LEFT_TO_WORKERS: Final = (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP)


class DedicatedNode(Protocol):
    """The steps that the new process takes, in this order."""

    def start_dedicated(self, lock_fd: int) -> None:
        """Start the node. `lock_fd` holds the folder's lock."""

    def serve_workers(self) -> None:
        """Return when the node has stopped, which it does once no worker is connected."""


class Launch:
    """A process that is starting its node. It waits for a first worker until this is closed."""

    def __init__(self, node: DedicatedNode, lock_fd: int) -> None:
        _flush_output()  # or both processes would write it
        self._socket, theirs = socket.socketpair()
        kept_fd = os.dup(lock_fd)  # a fork closes the original
        try:
            pid = fork_to_last()
            if pid == 0:
                _run(node, kept_fd, theirs)
        except OSError as error:
            self.close()
            raise StartError(f"cannot fork a process for the node: {error}") from None
        finally:
            os.close(kept_fd)
            theirs.close()
        threading.Thread(target=_reap, args=(pid,), name="pyraft-reaper", daemon=True).start()

    def wait_started(self) -> None:
        """Raises StartError or ConfigError, as `Node.start` does."""
        kind = self._socket.recv(1)
        if kind == STARTED:
            return
        with self._socket.makefile(encoding="utf-8", errors="replace") as report:
            text = report.read()
        error = ConfigError if kind == CONFIG_ERROR else StartError
        raise error(text or "the node's process ended while it started")

    def close(self) -> None:
        self._socket.close()


def _reap(pid: int) -> None:
    with contextlib.suppress(ChildProcessError):  # the program may reap all its children
        os.waitpid(pid, 0)


def _run(node: DedicatedNode, lock_fd: int, launcher: socket.socket) -> NoReturn:
    status = 1
    try:
        _release_connections(kept=launcher.fileno())
        _reset_signals()
        if _start(node, lock_fd, launcher):
            with launcher, contextlib.suppress(OSError):
                launcher.sendall(STARTED)
                launcher.recv(1)
            node.serve_workers()
            status = 0
    except BaseException:
        logger.exception("the node's process has failed")
    finally:
        with contextlib.suppress(Exception):
            logging.shutdown()
        _flush_output()
        os._exit(status)  # the stack and the `atexit` functions are the worker's


def _start(node: DedicatedNode, lock_fd: int, launcher: socket.socket) -> bool:
    try:
        node.start_dedicated(lock_fd)
    except RaftException as error:
        kind = CONFIG_ERROR if isinstance(error, ConfigError) else START_ERROR
        launcher.sendall(kind + str(error).encode(errors="replace"))
        return False
    return True


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()


def _release_connections(kept: int) -> None:
    """Let go of stream sockets and pipes. Files and datagram sockets stay, as logs use them."""
    inherited = [fd for fd in map(int, os.listdir(DESCRIPTORS)) if fd > 2 and fd != kept]
    forks.release([0, *filter(_is_connection, inherited)])


def _is_connection(fd: int) -> bool:
    try:
        mode = os.fstat(fd).st_mode
    except OSError:  # it was the folder that we listed
        return False
    if not stat.S_ISSOCK(mode):
        return stat.S_ISFIFO(mode)
    # `socket.socket` would apply the program's default timeout to the worker's socket too.
    default_seconds = socket.getdefaulttimeout()
    socket.setdefaulttimeout(None)
    try:
        with socket.socket(fileno=os.dup(fd)) as copy:
            return copy.type != socket.SOCK_DGRAM
    finally:
        socket.setdefaulttimeout(default_seconds)


def _reset_signals() -> None:
    """Remove the handlers of the web server, which would act as if this were a worker."""
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if number in LEFT_TO_WORKERS or callable(signal.getsignal(number)):
            signal.signal(number, lambda *_: None)  # children would inherit SIG_IGN
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # `Node.join` then makes it a clean stop
