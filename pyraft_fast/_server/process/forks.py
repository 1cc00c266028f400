"""Detaches nodes from the children that the user's program forks.

A child inherits all descriptors, and would keep the ports, the folder lock and client connections
open after the node has ended. It has none of the node's threads, so its requests would hang.
"""

import os
import weakref
from collections.abc import Iterable
from typing import Final, Protocol


class ForkCleanup(Protocol):
    """An object that must be cleaned up in a forked child."""

    def forked(self) -> None:
        """Release inherited resources, and refuse further work."""


_RUNNING: Final[weakref.WeakSet[ForkCleanup]] = weakref.WeakSet()


def watch(thing: ForkCleanup) -> None:
    """Call `thing.forked()` in every child that this process forks from now on."""
    _RUNNING.add(thing)


def release(fds: Iterable[int]) -> None:
    """Redirect descriptors to /dev/null, which releases their sockets and files.

    Other objects still own the numbers, and will close them. If we closed them now, a number could
    be reused, and its former owner would close an unrelated file.
    """
    with open(os.devnull, "rb") as null:
        for fd in fds:
            os.dup2(null.fileno(), fd, inheritable=False)


def _forked() -> None:
    for thing in list(_RUNNING):
        thing.forked()


os.register_at_fork(after_in_child=_forked)
