"""Runs calls in a forked child, whose crash or hang costs this process nothing."""

import contextlib
import gc
import os
import signal
import socket
from collections.abc import Callable, Sequence
from functools import partial
from multiprocessing.connection import Connection
from typing import Final, NoReturn

from pyraft_fast._ipc.spawn import describe_exit
from pyraft_fast._runtime.forked_child import ForkedChild

ORPHAN_SECONDS: Final = 1.0  # beyond its limit, after which a call ends its child


class Sandbox:
    """A child with a copy of this process's memory. It keeps the program's files and sockets.

    It runs `function` for some of `calls`, each for at most `seconds_max`. Raises OSError.
    """

    def __init__(
        self,
        function: Callable[[list[object]], bytes],
        calls: Sequence[list[object]],
        seconds_max: float,
    ) -> None:
        ours, theirs = (Connection(end.detach()) for end in socket.socketpair())
        for end in (ours, theirs):
            os.set_blocking(end.fileno(), True)  # whatever the program's default timeout is
        serve = partial(_serve, lambda place: function(calls[place]), seconds_max)
        self._child = ForkedChild(serve, (ours, theirs), runs_program=True)

    def start(self, place: int) -> None:
        """Have the child run `calls[place]`."""
        with contextlib.suppress(OSError):  # `poll` reports that it has died
            self._child.channel.send_bytes(b"%d" % place)

    def poll(self, seconds: float) -> bytes | None:
        """The result of that call, or None if it takes more than `seconds` longer.

        Raises TimeoutError if it has exceeded `seconds_max`, and ChildProcessError if it has died.
        """
        try:
            return self._child.channel.recv_bytes() if self._child.channel.poll(seconds) else None
        except EOFError, OSError:
            ending = self.close()
        if ending == describe_exit(-signal.SIGALRM):
            raise TimeoutError
        raise ChildProcessError(ending)

    def close(self) -> str:
        """End the child, and say how it has ended."""
        self._child.close()
        code = self._child.exit_code
        return "unknown status" if code is None else describe_exit(code)


def _serve(run: Callable[[int], bytes], seconds_max: float, connection: Connection) -> NoReturn:
    gc.freeze()  # a collection would copy every page that it marks
    gc.enable()
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)  # works even if a call keeps the GIL
    while True:
        place = int(connection.recv_bytes())
        signal.setitimer(signal.ITIMER_REAL, seconds_max + ORPHAN_SECONDS)
        connection.send_bytes(run(place))
