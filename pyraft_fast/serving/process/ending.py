"""Lets a node end in order with its program, where nothing else has told it to stop.

A program may start a node and go on without ever waiting for it: a web server that imports a module
with one does. Its node hands over its leadership all the same, and closes its files.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from pyraft_fast.serving.process.signals import LOOK_SECONDS


class Ending(threading.Thread):
    """Calls `stop` when no thread is left that keeps the program alive, and waits for `stopped`.

    Python waits for this thread, which is no daemon. `atexit` would be too late: from Python 3.12
    on nothing can start a thread or fork there, and a node that stops does.
    """

    def __init__(self, nid: str, stopped: threading.Event, stop: Callable[[], None]) -> None:
        super().__init__(name=f"pyraft-ending-{nid}", daemon=False)
        self._stopped = stopped
        self._stop_node = stop

    def run(self) -> None:
        """Of Thread."""
        while not self._stopped.wait(LOOK_SECONDS):
            if not any(map(_keeps_alive, threading.enumerate())):
                self._stop_node()
                self._stopped.wait()


def _keeps_alive(thread: threading.Thread) -> bool:
    """Whether the program goes on as long as this thread does."""
    return thread.is_alive() and not thread.daemon and not isinstance(thread, Ending)
