"""Logs the name and line of a plain handler that keeps the serving thread busy.

The handler is never interrupted. A write runs on every node, and each would stop it at another
point and be left with other data.
"""

from __future__ import annotations

import sys
import threading
import time
import traceback
from typing import Final

from pyraft_fast._ipc.os_threads import has_greenlets
from pyraft_fast._server.host import Host
from pyraft_fast._server.stage.watchdog import where

LOOK_SECONDS: Final = 1.0  # a call that is seen twice in a row is slow
WARN_SECONDS: Final = 10.0  # between warnings about one handler


class SlowHandlerWatch:
    """Watches the thread that creates it. Handlers only count their calls, and read no clock."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._serving_thread = threading.get_ident()
        self._warn_at: dict[str, float] = {}
        self._ended = threading.Event()
        self._thread = threading.Thread(
            target=self._watch, name=f"pyraft-handlers-{host.nid}", daemon=True
        )

    def start(self) -> None:
        """Start watching, if another thread can run while a handler does."""
        if has_greenlets():
            return
        try:
            self._thread.start()
        except RuntimeError as error:
            self._host.log_warn(f"slow handlers will not be logged: {error}")

    def stop(self) -> None:
        """End the thread."""
        if self._thread.is_alive():
            self._ended.set()
            self._thread.join()

    def _watch(self) -> None:
        tracker = self._host.store.tracker
        last_call, first_seen = -1, 0.0
        while not self._ended.wait(LOOK_SECONDS):
            handler, call, now = tracker.handler, tracker.handler_calls, time.monotonic()
            if call != last_call:
                last_call, first_seen = call, now
            elif handler is not None and now >= self._warn_at.get(handler, 0.0):
                self._warn_at[handler] = now + WARN_SECONDS
                self._warn(handler, now - first_seen)

    def _warn(self, handler: str, seconds: float) -> None:
        frame = sys._current_frames()[self._serving_thread]
        place = where(reversed([*traceback.walk_stack(frame)]))
        self._host.log_warn(
            f"handler {handler!r} has run for {seconds:.0f} s{place}, and all clients of this node "
            'wait for it. If it never ends, see "A handler never returns" in Troubleshooting'
        )
