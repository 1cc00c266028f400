"""Runs a node's services: parts of the program that live on every node, such as a port."""

import asyncio
import threading
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any, Final, Protocol

from pyraft_fast._ipc.loop import LoopThread
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.future import Future

logger = get_logger(__name__)

STOP_SECONDS: Final = 5.0  # for each service


class Service(Protocol):
    """An item of `Node(..., services=[...])`. A node's services share one event loop."""

    name: str

    async def start(self, node: Any) -> None:
        """Called once the node runs, before its leader tasks. An exception stops the node."""

    async def stop(self) -> None:
        """Called after the leader tasks have ended, while the node still answers."""

    def facts(self) -> Mapping[str, float]:
        """Numbers for the metrics and the status page. Called in another thread; must not block."""


class Services:
    """The services of one run of a node."""

    def __init__(self) -> None:
        self._thread: LoopThread | None = None
        self._started: list[Service] = []
        self._lock = threading.Lock()  # a signal can stop the node while it starts
        self._is_over = False

    def start(self, node: Any, services: Sequence[Service]) -> None:
        """Start the services in order. If one raises, the caller must still call `stop`."""
        with self._lock:
            for service in () if self._is_over else services:
                self._run(service.start(node))
                self._started.append(service)

    def stop(self) -> None:
        """Stop the started ones in reverse order, and cancel the tasks that they leave behind."""
        with self._lock:
            self._is_over = True
        while self._started:
            service = self._started.pop()
            try:
                self._run(asyncio.wait_for(service.stop(), STOP_SECONDS))
            except Exception:
                logger.exception("service %s did not stop cleanly", service.name)
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.stop()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        if self._thread is None:
            self._thread = LoopThread("pyraft-services")
        done = Future(("service",))
        running = asyncio.run_coroutine_threadsafe(work, self._thread.loop)
        running.add_done_callback(lambda _: done.set(None))
        done.get()
        running.result()
