"""Run a node inside a program, using `with` or `async with`.

The block starts once the node can answer commands. However the block exits, the node has shut down
cleanly afterwards. Unless the program handles SIGTERM and SIGHUP itself, they interrupt the block
with an exception, as Ctrl-C does, and the program exits with status 0.

Slow steps run in a thread, so nothing here blocks the event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import signal
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Final, NoReturn, TypeVar

from pyraft_fast.future import Future, in_thread
from pyraft_fast.life import Life
from pyraft_fast.serving.process.signals import LOOK_SECONDS, looking, on_signals

ENDING: Final = (signal.SIGTERM, signal.SIGHUP)  # Python already turns SIGINT into an exception
SelfT = TypeVar("SelfT", bound="Embedded")


@dataclasses.dataclass(slots=True)
class Visit:
    """The state of the `with` block that a program runs its node in."""

    signals: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)
    starting: Future | None = None  # the start, which runs in another thread
    coroutine: asyncio.Task[object] | None = None
    is_served: bool = False  # the block is in `wait_stopped`
    is_told: bool = False  # a signal has asked the block to exit


class Embedded(Life):
    """The context manager methods of a node."""

    def __init__(self) -> None:
        super().__init__()
        self._visit = Visit()

    # In a thread

    def __enter__(self: SelfT) -> SelfT:
        """Start the node and wait until it can answer. See `start` and `wait_ready` for errors."""

        def end() -> NoReturn:
            raise SystemExit(0)

        self._visit.signals.enter_context(on_signals(end, ENDING))
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Shut the node down cleanly."""
        with self._visit.signals.pop_all():
            self._finish()

    # In an event loop

    async def __aenter__(self: SelfT) -> SelfT:
        """Like `__enter__`, without blocking the loop. Leader tasks will run in this loop."""
        loop = self._keeper.loop = asyncio.get_running_loop()
        self._visit.coroutine, self._visit.is_told = asyncio.current_task(), False

        def end() -> None:
            loop.call_soon_threadsafe(self._tell)

        self._visit.signals.enter_context(looking(loop))
        self._visit.signals.enter_context(on_signals(end, ENDING))
        starting = self._visit.starting = in_thread(self._begin, f"pyraft-start-{self.nid}")
        try:
            await starting
        except BaseException as error:
            await self.__aexit__(type(error), error, None)
            raise
        return self

    def _begin(self) -> None:
        self.start()
        self.wait_ready()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        """Shut the node down cleanly. A cancellation takes effect only after the shutdown."""
        is_cancelled = isinstance(error, asyncio.CancelledError)
        with self._visit.signals.pop_all():
            try:
                await _see_through(in_thread(self._finish, f"pyraft-end-{self.nid}"))
            except asyncio.CancelledError:
                is_cancelled = True
                if not self._visit.is_told:
                    raise
            finally:
                self._keeper.loop = self._visit.coroutine = None
        if self._visit.is_told and is_cancelled:
            raise SystemExit(self._exit.status) from None

    def _finish(self) -> None:
        """Stop the node, which may still be starting."""
        while self._visit.starting is not None and not self._visit.starting.done():
            if self.engine.running:  # start() would overlook an earlier shutdown()
                self.shutdown()
            with contextlib.suppress(Exception):
                self._visit.starting.get(LOOK_SECONDS)
        if self.engine.running or not self._stopped.is_set():
            self.shutdown()
        self.join()

    def _tell(self) -> None:
        """React to a signal that the program does not handle itself."""
        if self._visit.is_served:
            self.shutdown()
        elif self._visit.coroutine is not None:
            self._visit.is_told = True
            self._visit.coroutine.cancel()

    @contextlib.asynccontextmanager
    async def lifespan(self, _app: object) -> AsyncIterator[None]:
        """Run the node with a web application: `FastAPI(lifespan=node.lifespan)`."""
        async with self:
            yield

    async def wait_stopped(self) -> int:
        """Serve until the node stops, and return its `exit_status`.

        `shutdown()` stops it. So do Ctrl-C, SIGTERM and SIGHUP, unless the program handles them.
        """
        loop = asyncio.get_running_loop()
        self._visit.is_served = True
        try:
            with looking(loop), on_signals(self.shutdown, in_asyncio=True):
                await in_thread(self.join, f"pyraft-join-{self.nid}")
        finally:
            self._visit.is_served = False
        return self.exit_status


async def _see_through(future: Future) -> None:
    """Wait for `future`, deferring any cancellation until it is done."""
    cancelled: asyncio.CancelledError | None = None
    while not future.done():
        try:
            await future
        except asyncio.CancelledError as error:
            cancelled = error
    if cancelled is not None:
        raise cancelled
    future.get(0)
