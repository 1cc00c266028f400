"""One thread that runs user callbacks, one after the other, in the order events happened.

A callback may be slow, block or raise: it costs later callbacks their punctuality and nothing
else, since neither the serving loop nor consensus ever waits here. What it raises is logged.
Events are told after the node's state has changed, so a callback sees what it was called for.
"""

from __future__ import annotations

import inspect
import logging
import queue
import threading
from collections.abc import Callable
from typing import Any

from pyraft_fast.serving.host import Host

logger = logging.getLogger(__name__)


def finish(result: object) -> None:
    """Raise TypeError if what a callback returned shows that it has not even begun."""
    if inspect.iscoroutine(result):
        result.close()  # else there is a warning about it, too
        raise TypeError(
            "it is a coroutine function, and nothing runs that here; start a thread that has an "
            "event loop, as examples/ping_monitor.py does"
        )


class Callbacks:
    """The queue and its thread; `tell` may be called from any thread.

    `told` is called with every event at once, for who cannot wait for slow callbacks.
    """

    def __init__(self, host: Host, on_event: Callable[[], None] | None = None) -> None:
        self._host = host
        self._on_event = on_event
        self._events: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None
        self.failures = 0

    def start(self) -> None:
        """Start the thread; events told before are run now, in order."""
        thread = threading.Thread(
            target=self._run, name=f"pyraft-callbacks-{self._host.nid}", daemon=True
        )
        thread.start()
        self._thread = thread

    def tell(self, event: str) -> None:
        """Run the node's method of that name, after all that was told before."""
        self._events.put(event)
        if self._on_event is not None:
            self._on_event()

    def stop(self, timeout: float | None) -> bool:
        """Run what is queued, then end; False when a callback is still busy after `timeout` s."""
        thread, self._thread = self._thread, None
        if thread is None:
            return True
        self._events.put(None)
        if thread is threading.current_thread():
            return True
        thread.join(timeout)
        return not thread.is_alive()

    def _run(self) -> None:
        while (event := self._events.get()) is not None:
            method: Any = getattr(self._host, event, None)
            if method is None:
                continue
            try:
                finish(method())
            except BaseException:  # sys.exit() would end the thread, and all later callbacks
                logger.exception("callback %s failed", event)
                self.failures += 1
