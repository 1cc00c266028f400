"""Owns a forked child: its pid, the channel to it, and its reaping."""

import contextlib
import os
import signal
from collections.abc import Callable
from typing import BinaryIO, Protocol

from pyraft_fast._runtime.fork import fork, fork_for_program


class Channel(Protocol):
    """One end of a pipe or a socket, or a file."""

    def close(self) -> None: ...


def open_pipe(buffer_bytes: int = -1) -> tuple[BinaryIO, BinaryIO]:
    """The ends of a channel from a child: an unbuffered reader, and a buffered writer."""
    reader, writer = os.pipe()
    return open(reader, "rb", 0), open(writer, "wb", buffer_bytes)


class ForkedChild[C: Channel]:
    """A child that calls `work` with its end of a channel, and exits with the status returned.

    `ends` are the parent's and the child's, or one file twice. This object closes them, even if the
    fork raises OSError. The child flushes nothing when it exits, and its status is 1 if `work`
    raises. `runs_program` says that `work` calls the program's code.
    """

    def __init__(
        self, work: Callable[[C], int], ends: tuple[C, C], *, runs_program: bool = False
    ) -> None:
        ours, theirs = ends
        self.channel = ours
        self.exit_code: int | None = None  # stays unknown if the program reaps the child
        self._has_ended = False
        try:
            self.pid = fork_for_program() if runs_program else fork()
        except BaseException:
            ours.close()
            theirs.close()
            raise
        if self.pid == 0:
            status = 1
            try:
                if ours is not theirs:
                    ours.close()
                status = work(theirs)
            finally:
                os._exit(status)
        if ours is not theirs:
            theirs.close()

    def is_running(self) -> bool:
        """Whether the child is still there. One that has ended is reaped."""
        self._reap(os.WNOHANG)
        return not self._has_ended

    def close(self) -> None:
        """Kill the child if it still runs, wait until it is gone, and close the channel."""
        if self.is_running():  # otherwise its pid may belong to another process
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            self._reap(0)
        self.channel.close()

    def _reap(self, options: int) -> None:
        if self._has_ended:
            return
        try:
            pid, status = os.waitpid(self.pid, options)
        except ChildProcessError:  # the program reaps children itself
            self._has_ended = True
            return
        if pid:
            self._has_ended = True
            self.exit_code = os.waitstatus_to_exitcode(status)
