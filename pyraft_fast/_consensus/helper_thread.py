"""A thread that runs calls in order and reports each outcome to the loop.

This module is not compiled, so that the simulator can replace it.
"""

import asyncio
import queue
import threading
from collections.abc import Callable

from pyraft_fast._ipc.loop import soon


class Helper:
    """A thread that runs calls in order.

    `on_done` is called on the loop with each error or None.
    """

    def __init__(self, on_done: Callable[[BaseException | None], None]) -> None:
        self._on_done = on_done
        self._loop = asyncio.get_running_loop()
        self._calls: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="log helper", daemon=True)
        self._thread.start()

    def run(self, call: Callable[[], None]) -> None:
        """Queue `call`."""
        self._calls.put(call)

    def stop(self, seconds_max: float) -> bool:
        """Finish the queued calls and exit. Returns False on a timeout."""
        self._calls.put(None)
        self._thread.join(seconds_max)
        return not self._thread.is_alive()

    def _run(self) -> None:
        while (call := self._calls.get()) is not None:
            error: BaseException | None = None
            try:
                call()
            except BaseException as caught:
                error = caught
            if not soon(self._loop, self._on_done, error):
                return
