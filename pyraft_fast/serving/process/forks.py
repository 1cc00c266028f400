"""What a process that the user's program forks keeps of a node: nothing, the node is its parent's.

A fork (`os.fork`, `multiprocessing` where it forks) has copies of all descriptors. As long as it
lives, they would hold ports, the folder's lock and the clients' connections of a node that has
ended. And its threads are not there: what it asked of the node would never be answered.
"""

from __future__ import annotations

import os
import weakref
from typing import Final, Protocol


class Forked(Protocol):
    """What a fork must let go of."""

    def forked(self) -> None:
        """In the child: give back what it got a copy of, and take nothing more."""


_RUNNING: Final[weakref.WeakSet[Forked]] = weakref.WeakSet()


def watch(thing: Forked) -> None:
    """Call `thing.forked()` in every child that this process forks from now on."""
    _RUNNING.add(thing)


def _forked() -> None:
    for thing in list(_RUNNING):
        thing.forked()


os.register_at_fork(after_in_child=_forked)
