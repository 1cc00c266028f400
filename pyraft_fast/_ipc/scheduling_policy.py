"""The scheduling policy for a node's background processes."""

from __future__ import annotations

import contextlib
import os


def has_default_policy() -> bool:
    """Whether the policy is ours to change. One that the user has chosen is left alone."""
    try:
        return os.sched_getscheduler(0) == os.SCHED_OTHER
    except OSError:
        return False


def set_batch(is_batch: bool) -> None:
    """As a batch, this process does not preempt others when it wakes. An idle CPU runs it at once.

    This applies to all its threads, and those started later inherit it.
    """
    policy = os.SCHED_BATCH if is_batch else os.SCHED_OTHER
    try:
        threads = [int(name) for name in os.listdir("/proc/self/task")]
    except OSError:  # /proc is not mounted, or every descriptor is in use
        threads = [0]
    for thread in threads:
        with contextlib.suppress(OSError):  # it has ended, or a sandbox forbids the call
            os.sched_setscheduler(thread, policy, os.sched_param(0))
