"""Process-wide setup for the `pyraft-fast` command: the limit of open files, and PID 1's duties.

A node inside a user's program does neither, because that process is not ours to change.
"""

import contextlib
import os
import resource
import signal
from typing import Final

FILES_MAX: Final = 1 << 20  # a container's hard limit can be a billion
FORWARDED: Final = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}


def raise_file_limit() -> None:
    """Raise the soft limit of open files, which is often 1,024, as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, FILES_MAX)
    if 0 <= soft < wanted:  # RLIM_INFINITY may be -1
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def fork_under_init() -> None:
    """Fork, and return in the child. The parent reaps orphans and exits with the child's status.

    PID 1 of a container inherits every process whose parent has died, such as what a probe leaves
    behind. The node cannot reap those itself, or it would take the statuses of its own children.
    """
    # Block the signals before the fork, so that none is lost before `sigwait`.
    awaited = {signal.SIGCHLD, *FORWARDED}
    before = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    node = os.fork()
    if not node:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return

    while True:
        number = signal.sigwait(awaited)
        if number in FORWARDED:
            os.kill(node, number)
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == node:
                status = os.waitstatus_to_exitcode(ended[1])

                # Like a shell, report a death by signal N as 128 + N.
                os._exit(status if status >= 0 else 128 - status)
