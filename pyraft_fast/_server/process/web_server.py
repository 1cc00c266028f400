"""Ends a web server whose node has stopped, so that its supervisor can start it again.

Otherwise the server would keep its port and fail every request. Neither ASGI nor WSGI lets an
application stop its server, but all servers shut down cleanly on SIGTERM.

With several workers, that signal must go to their master, which would only replace a worker. But a
parent may just as well be a test runner that has forked a server. So we take it for a master only
if it has one of our listening sockets, and handles SIGTERM.
"""

import contextlib
import os
import signal
import socket
from pathlib import Path


def end_master() -> bool:
    """Send SIGTERM to our parent if it is the master of a web server. Returns whether it was sent.

    It is not sent if the master runs as another user, or if the system has no /proc.
    """
    parent = os.getppid()
    try:
        if not (_handles_sigterm(parent) and _shares_listener(parent)):
            return False
        os.kill(parent, signal.SIGTERM)
    except OSError:
        return False
    return True


def _handles_sigterm(pid: int) -> bool:
    for line in Path(f"/proc/{pid}/status").read_bytes().splitlines():
        if line.startswith(b"SigCgt:"):
            caught = int(line.split()[1], 16)  # bit 0 stands for signal 1
            return bool(caught & (1 << (signal.SIGTERM - 1)))
    return False


def _shares_listener(pid: int) -> bool:
    theirs = _sockets_of(pid)
    return any(_is_listening(fd) for name, fd in _sockets_of(os.getpid()).items() if name in theirs)


def _sockets_of(pid: int) -> dict[str, int]:
    """A process's descriptors of sockets, by names such as "socket:[81526]"."""
    sockets = {}
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # it was closed meanwhile
            name = os.readlink(link)
            if name.startswith("socket:"):
                sockets[name] = int(link.name)
    return sockets


def _is_listening(fd: int) -> bool:
    with socket.socket(fileno=os.dup(fd)) as copy:
        return bool(copy.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
