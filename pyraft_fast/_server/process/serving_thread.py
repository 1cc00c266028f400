"""The thread that runs a node's serving loop, and the tests of who is calling."""

import asyncio
import signal
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.loop import new_loop
from pyraft_fast._ipc.os_threads import run_greenlets, start_thread
from pyraft_fast._ipc.system import OS
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.host import Host
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.serving_loop import ServingLoop
from pyraft_fast._store.rng import SeededRandom, independent_random

logger = get_logger(__name__)


class ServingThread:
    """Knows which service runs in which thread. While it runs, no other thread changes the data."""

    def __init__(self, host: Host, settings: Settings) -> None:
        self._host = host
        self.settings = settings
        self.service: NodeService | None = None  # of the latest start, even after the stop
        # None before the first start, and in a forked child, which must not use `service`.
        self.loop: asyncio.AbstractEventLoop | None = None
        self.ident = 0  # while the thread runs
        self.ended = threading.Event()
        self.ended.set()

    def configure(self, settings: Settings) -> None:
        """Use these settings from the next start on."""
        self.settings = settings

    @property
    def running(self) -> bool:
        return not self.ended.is_set()

    @property
    def has_run(self) -> bool:
        return self.service is not None

    def in_loop(self) -> bool:
        """Whether the caller runs in the serving thread, and so must not block."""
        return self.ident == threading.get_ident()

    def in_direct_read(self) -> bool:
        """Whether this thread of the program is inside a read. The serving thread waits for it."""
        direct = None if self.service is None or self.loop is None else self.service.direct
        return direct is not None and direct.thread == threading.get_ident()

    @property
    def random(self) -> SeededRandom:
        """A random source that gives a handler the same numbers on every node.

        Other threads get a separate one, so that they cannot disturb a handler's sequence.
        """
        service = self.service
        if service is None or not self.in_loop():
            return independent_random(OS.new_seed())
        return service.applier.rng

    def open_loop(self) -> Any:
        """Make the `ServingLoop` for the next service."""
        self._bare_loop = new_loop()
        loop: Any = ServingLoop(self._bare_loop)
        self.loop = loop
        return loop

    def attach(self, service: NodeService) -> None:
        """Accept work for this service from now on. It waits until the loop runs."""
        self.service, self.loop = service, service.loop
        self.ended.clear()

    def stand_in(self, service: NodeService) -> None:
        """Count the caller as the serving thread of a service whose loop never runs."""
        self.service, self.ident = service, threading.get_ident()

    def start(self, service: NodeService, on_end: Callable[[], None]) -> None:
        """Run the loop until `service` has stopped, then set `ended` and call `on_end`."""
        name = f"pyraft-serving-{self.settings.nid}"
        start_thread(partial(self._run, self._bare_loop, service, on_end), name)

    def abandon(self) -> None:
        """Give up a start that has failed before the thread began."""
        self.ended.set()
        if self.loop is not None:
            self.loop.close()

    def _run(
        self, loop: asyncio.AbstractEventLoop, service: NodeService, on_end: Callable[[], None]
    ) -> None:
        """The body of the serving thread. After an error, the loop runs on for the shutdown."""
        # A write to a closed socket must not kill a program that has restored SIGPIPE's default.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGPIPE})
        asyncio.set_event_loop(loop)
        run_greenlets(loop)  # under gevent, lets this thread's greenlets run now and then
        self.ident = threading.get_ident()
        # From now on only this thread may change the data, and not from the program's own
        # callbacks.
        self._host.store.tracker.reserve(service.is_in_programs_callback, self._host.data_lock)

        watchdog = service.replica.machines.watchdog
        try:
            watchdog.start()
            while not service.stopped.done():
                try:
                    loop.run_forever()
                except BaseException as error:  # sys.exit() in a callback that ran in this thread
                    logger.exception("the serving thread of node %s failed", self.settings.nid)
                    service.crash(error)
            loop.run_until_complete(asyncio.sleep(0))  # transports finish closing
            loop.run_until_complete(loop.shutdown_default_executor())
        finally:
            watchdog.stop()
            asyncio.set_event_loop(None)
            loop.close()
            self._host.store.tracker.reserve(None)
            self.ident = 0
            self.ended.set()
            on_end()

    def forked(self) -> None:
        """In a forked child: let go of the inherited loop and service."""
        self.loop = None
        self._host.store.tracker.reserve(None)
        # Only the forking thread lives on. Unless that is the serving thread, forget the latter's
        # id, which a new thread may get.
        if not self.in_loop():
            self.ident = 0
        if self.service is not None:
            self.service.front.release_sockets()
            self.service.supervisor.forked()
            if not self.in_direct_read():
                self.service.direct.forget_running_read()  # another thread's ends with the fork
