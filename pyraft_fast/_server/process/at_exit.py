"""Shuts a node down cleanly when its program exits without stopping it.

A web server, for example, may import a module that starts a node and never wait for it.
"""

import threading
from collections.abc import Callable
from typing import Final

from pyraft_fast._server.process.signals import POLL_SECONDS

PREFIX: Final = "pyraft-ending-"


def stop_with_program(
    nid: str, stopped: threading.Event, stop: Callable[[], None]
) -> threading.Thread:
    """Start a thread that calls `stop` when the program's last non-daemon thread ends.

    Python waits for this thread, which waits for `stopped`. `atexit` would be too late: it
    cannot start threads or fork, and a stopping node does both.
    """

    def run() -> None:
        while not stopped.wait(POLL_SECONDS):
            if not any(map(_keeps_alive, threading.enumerate())):
                stop()
                stopped.wait()

    thread = threading.Thread(target=run, name=f"{PREFIX}{nid}", daemon=False)
    thread.start()
    return thread


def _keeps_alive(thread: threading.Thread) -> bool:
    """Whether this thread keeps the program running."""
    if thread is threading.main_thread() and getattr(threading, "_SHUTTING_DOWN", False):
        return False  # gevent makes it seem alive to the end
    # Threads of this module do not count, or they would wait for themselves and each other.
    return thread.is_alive() and not thread.daemon and not thread.name.startswith(PREFIX)
