"""Shuts a node down cleanly when its program exits without stopping it.

A web server, for example, may import a module that starts a node and never wait for it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from pyraft_fast.serving.process.signals import LOOK_SECONDS


class Ending(threading.Thread):
    """Calls `stop` when the program's last non-daemon thread ends, then waits for `stopped`.

    Python waits for this thread, too. `atexit` would be too late: since Python 3.12 it cannot start
    threads or fork, and a stopping node does both.
    """

    def __init__(self, nid: str, stopped: threading.Event, stop: Callable[[], None]) -> None:
        super().__init__(name=f"pyraft-ending-{nid}", daemon=False)
        self._stopped = stopped
        self._stop_node = stop

    def run(self) -> None:
        while not self._stopped.wait(LOOK_SECONDS):
            if not any(map(_keeps_alive, threading.enumerate())):
                self._stop_node()
                self._stopped.wait()


def _keeps_alive(thread: threading.Thread) -> bool:
    """Whether this thread keeps the program running."""
    return thread.is_alive() and not thread.daemon and not isinstance(thread, Ending)
