"""Runs the user's callbacks in one thread, in the order of their events.

A slow callback delays only later callbacks, and exceptions are logged. An event is queued after the
node's state has changed, so its callback sees the change.

The exception is an `on_start` that does not return, as in programs for pyraft that run their web
server there. It has a thread of its own, and later callbacks wait for it only briefly.
"""

import inspect
import queue
import threading
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._ipc.os_threads import wait_for_thread
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.host import Host

logger = get_logger(__name__)

ON_START_SECONDS: Final = 2.0  # for which later callbacks wait


def finish(result: object) -> None:
    """Raise TypeError if a callback returned a coroutine, which nothing would run."""
    if inspect.iscoroutine(result):
        result.close()  # avoids the "never awaited" warning
        raise TypeError(
            "it is a coroutine function, and nothing runs that here; start a thread that has an "
            "event loop, as examples/ping_monitor.py does"
        )


class Callbacks:
    """The event queue and its thread. `on_event` is called for each event without queueing."""

    def __init__(self, host: Host, on_event: Callable[[], None] | None = None) -> None:
        self._host = host
        self._on_event = on_event
        self._events: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None
        self.failures = 0

    def reset_stats(self) -> None:
        self.failures = 0

    def start(self) -> None:
        """Start the thread. It begins with any events that are already queued."""
        thread = threading.Thread(
            target=self._run, name=f"pyraft-callbacks-{self._host.nid}", daemon=True
        )
        thread.start()
        self._thread = thread

    def notify(self, event: str) -> None:
        """Queue a call of the node's method `event`. Safe to call from any thread."""
        self._events.put(event)
        if self._on_event is not None:
            self._on_event()

    def stop(self, timeout: float | None) -> bool:
        """Finish the queued callbacks and stop. Returns False after `timeout` seconds."""
        thread = self._thread
        self._thread = None
        if thread is None:
            return True
        self._events.put(None)
        if thread is threading.current_thread():
            return True
        wait_for_thread(thread, timeout)
        return not thread.is_alive()

    def _run(self) -> None:
        while (event := self._events.get()) is not None:
            if event != "on_start":
                self._call(event)
                continue
            name = f"pyraft-on-start-{self._host.nid}"
            thread = threading.Thread(target=self._call, args=(event,), name=name, daemon=True)
            thread.start()
            thread.join(ON_START_SECONDS)
            if thread.is_alive():
                self._host.log_warn(
                    "on_start is still running, and later callbacks no longer wait for it; if they "
                    "need its work, do that before node.start()"
                )

    def _call(self, event: str) -> None:
        method: Any = getattr(self._host, event, None)
        try:
            if method is not None:
                finish(method())
        except BaseException:  # sys.exit() would end the thread, and all later callbacks
            logger.exception("callback %s failed", event)
            self.failures += 1
