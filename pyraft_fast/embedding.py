"""A node inside a program: `with` in a plain one, `async with` in one that has an event loop.

Either way the body runs while the node can answer, and behind it the node has ended in order,
however the body ends. Where the program leaves signals to Python, SIGTERM and SIGHUP end the body
as Ctrl-C does, by an exception, and the program with status 0.

Nothing here blocks the event loop: what takes time is done in a thread.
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

ENDING: Final = (signal.SIGTERM, signal.SIGHUP)  # Python itself makes an exception of SIGINT
SelfT = TypeVar("SelfT", bound="Embedded")


@dataclasses.dataclass(slots=True)
class Visit:
    """How a program is in its node's body."""

    signals: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)
    starting: Future | None = None  # in another thread
    coroutine: asyncio.Task[object] | None = None
    is_served: bool = False  # it does nothing but wait for the node's end
    is_told: bool = False  # by a signal to end


class Embedded(Life):
    """The part of a node that a program enters and leaves."""

    def __init__(self) -> None:
        super().__init__()
        self._visit = Visit()

    # In a thread

    def __enter__(self: SelfT) -> SelfT:
        """Start the node and wait until it can answer. Raises as `start` and `wait_ready`."""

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
        """Stop the node in order."""
        with self._visit.signals.pop_all():
            self._finish()

    # In an event loop

    async def __aenter__(self: SelfT) -> SelfT:
        """The same without blocking the loop. The tasks of the leader run in it, too."""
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
        """Stop the node in order, also if this is cancelled, which counts when that is done."""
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
        """Stop the node, which may still start."""
        while self._visit.starting is not None and not self._visit.starting.done():
            if self.engine.running:  # a start does not see what was said before that
                self.shutdown()
            with contextlib.suppress(Exception):
                self._visit.starting.get(LOOK_SECONDS)
        if self.engine.running or not self._stopped.is_set():
            self.shutdown()
        self.join()

    def _tell(self) -> None:
        """A signal came that the program does not handle."""
        if self._visit.is_served:
            self.shutdown()
        elif self._visit.coroutine is not None:
            self._visit.is_told = True
            self._visit.coroutine.cancel()

    @contextlib.asynccontextmanager
    async def lifespan(self, _app: object) -> AsyncIterator[None]:
        """The same for a web application: `FastAPI(lifespan=node.lifespan)`."""
        async with self:
            yield

    async def wait_stopped(self) -> int:
        """Let the node serve until it is told to stop; returns its `exit_status`.

        By Ctrl-C, SIGTERM or SIGHUP, where the program does not handle them, or by `shutdown()`.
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
    """Wait for what must come to its end. Who is cancelled meanwhile is cancelled then."""
    cancelled: asyncio.CancelledError | None = None
    while not future.done():
        try:
            await future
        except asyncio.CancelledError as error:
            cancelled = error
    if cancelled is not None:
        raise cancelled
    future.get(0)
