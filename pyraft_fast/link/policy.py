"""The scheduling policy for a node's background processes."""

from __future__ import annotations

import contextlib
import os


def run_as_batch() -> None:
    """Keep this process from preempting others when it wakes. An idle CPU still runs it at once.

    Threads started later inherit this. A policy that the user has chosen is left alone.
    """
    with contextlib.suppress(OSError):  # a sandbox may forbid it, which only costs speed
        if os.sched_getscheduler(0) == os.SCHED_OTHER:
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
