"""Forks a child that works on a copy of the node's memory while the node keeps serving."""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import warnings
from typing import Final

from pyraft_fast._platform import DESCRIPTORS, has_default_policy, set_batch

NICENESS: Final = 5  # gives the child about a third of a contended CPU


def fork() -> int:
    """`os.fork` without the warning about threads: the child takes no lock of another thread."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()


def detach(kept: int) -> None:
    """Call this first in the child. It lowers its priority, and closes descriptors but `kept`."""
    gc.disable()  # a collection would copy every page it marks
    with contextlib.suppress(OSError):
        os.nice(NICENESS)
    if has_default_policy():
        set_batch(True)
    signal.set_wakeup_fd(-1)
    close_all_but(kept)


def close_all_but(kept: int) -> None:
    """Close every descriptor except `kept` and the three standard ones.

    On some Python builds `os.closerange` tries each number in turn, and a container's limit can be
    a billion. So the range ends at the highest open descriptor.
    """
    try:
        end = max(map(int, os.listdir(DESCRIPTORS))) + 1
    except OSError:  # /proc is not mounted, or every descriptor is in use
        end = os.sysconf("SC_OPEN_MAX")
    os.closerange(3, kept)
    os.closerange(max(3, kept + 1), end)
