"""Tells the processes of one web server from those of another program.

A worker that finds the node's folder locked by a sibling should become its client. An unrelated
program that was given the same folder by mistake should get an error. To tell them apart, each
process finds the pid of its server's first process, such as gunicorn's master, and they compare it.
"""

import contextlib
import os
import socket
from pathlib import Path
from typing import Final
lazy from multiprocessing import parent_process

from pyraft_fast._runtime.platform import describe_process, peer_of

RELOADER_VARIABLES: Final = ("WERKZEUG_RUN_MAIN", "RUN_MAIN")  # of Flask and of Django

_joined_pid = 0  # see `join_server`


def shares_namespace(pid: int) -> bool:
    """Whether a socket's peer, for which the kernel reports `pid`, is in our pid namespace.

    Pids from different containers cannot be compared: the first process of each is 1. The kernel
    reports 0 for a peer that is outside our namespace. A peer in a nested one has more pids than we
    have, one for each level. If /proc does not tell, we assume the same namespace.
    """
    with contextlib.suppress(OSError):  # it has ended, or /proc hides it
        return pid != 0 and _pid_count(pid) == _pid_count("self")
    return True


def is_trusted(connection: socket.socket) -> bool:
    """Whether the other end of a Unix socket runs as our user, and in our container."""
    pid, uid = peer_of(connection)
    return uid == os.geteuid() and shares_namespace(pid)


def _pid_count(pid: int | str) -> int:
    """Return the number of nested namespaces in which a process has a pid. Raises OSError."""
    status = Path(f"/proc/{pid}/status").read_bytes()
    return len(status.partition(b"\nNSpid:")[2].partition(b"\n")[0].split())


def reloader_pid() -> int:
    """The process that restarts this one whenever the code changes, or 0."""
    is_reloaded = any(os.environ.get(name) == "true" for name in RELOADER_VARIABLES)
    return os.getppid() if is_reloaded else 0


def must_start_quickly() -> bool:
    """Whether this may be a worker of uvicorn, which gives up a reload if one takes 5 s.

    We know such a worker by its having been started through multiprocessing.
    """
    return parent_process() is not None


def join_server(pid: int) -> None:
    """Make `server_pid` return `pid`. A dedicated process is no fork, so it has to be told."""
    global _joined_pid
    _joined_pid = pid


def server_pid() -> int:
    """The first process of this server, which is the same for all its workers.

    gunicorn and uWSGI fork their workers, and uvicorn uses multiprocessing. Two programs that one
    shell has started are not related in either way.
    """
    if _joined_pid:
        return _joined_pid
    creator = parent_process()
    pid = reloader_pid() or (creator and creator.pid) or os.getpid()

    # Climb through the ancestors for as long as each is a fork of its parent, without an exec.
    with contextlib.suppress(OSError):  # the parent is gone, or hidden from us
        while True:
            process = describe_process(pid)
            parent = describe_process(process.parent)
            # A fork shows in the kernel's flag, or in having its parent's command line. We need
            # both tests: some sandboxes do not report the flag, and some servers rename workers.
            is_fork = process.is_fork or process.command == parent.command
            if not is_fork or process.session != parent.session:  # a daemon has left its parent
                break
            pid = process.parent
    return pid
