"""Run a node inside a program, using `with` or `async with`.

The block starts once the node can answer commands. However the block exits, the node has shut down
cleanly afterwards. Unless the program handles SIGTERM and SIGHUP itself, they interrupt the block
with an exception, as Ctrl-C does, and the program exits with status 0. If it does handle SIGTERM or
Ctrl-C, they still end the wait for the node.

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

from pyraft_fast._ipc.loop import soon
from pyraft_fast._node.lifecycle import Lifecycle
from pyraft_fast._server.process.signals import (
    POLL_SECONDS,
    after_own_handlers,
    on_signals,
    polling,
    program_handles_sigterm,
)
from pyraft_fast.errors import StartError
from pyraft_fast.future import Future, in_thread

# SIGINT is not among these, because Python already turns it into an exception.
STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)
SelfT = TypeVar("SelfT", bound="NodeContextManager")


@dataclasses.dataclass(slots=True)
class _WithBlock:
    """The state of the `with` block that a program runs its node in."""

    signals: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)
    starting: Future | None = None  # the start, which runs in another thread
    coroutine: asyncio.Task[object] | None = None
    is_lifespan: bool = False  # the block is the one in `lifespan`
    is_waiting: bool = False  # the block is in `wait_stopped`
    is_signalled: bool = False  # a signal has asked the block to exit


class NodeContextManager(Lifecycle):
    """The context manager methods of a node."""

    def __init__(self) -> None:
        super().__init__()
        self._with_block = _WithBlock()

    # In a thread

    def __enter__(self: SelfT) -> SelfT:
        """Start the node and wait until it can answer. See `start` and `wait_ready` for errors."""

        def end() -> NoReturn:
            raise SystemExit(0)

        self._with_block.signals.enter_context(on_signals(end, STOP_SIGNALS))
        try:
            with after_own_handlers(self.shutdown):
                self.start()
                self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Shut the node down cleanly."""
        with self._with_block.signals.pop_all():
            self._finish()

    # In an event loop

    async def __aenter__(self: SelfT) -> SelfT:
        """Like `__enter__`, without blocking the loop. Leader tasks will run in this loop."""
        loop = self._supervisor.loop = asyncio.get_running_loop()
        self._with_block.coroutine = asyncio.current_task()
        self._with_block.is_signalled = False

        def end() -> None:
            loop.call_soon_threadsafe(self._interrupt_with_block)

        self._with_block.signals.enter_context(polling(loop))
        self._with_block.signals.enter_context(on_signals(end, STOP_SIGNALS))

        # This inspects the caller's stack, which the new thread cannot see.
        self._note_request()
        starting = self._with_block.starting = in_thread(
            self._start_and_wait, f"pyraft-start-{self.nid}"
        )
        try:
            await self._wait_for_start(starting)
        except BaseException as error:
            await self.__aexit__(type(error), error, None)
            raise
        return self

    async def _wait_for_start(self, starting: Future) -> None:
        """Wait until the start is done, or the program's own handler has got SIGTERM or Ctrl-C."""
        loop = asyncio.get_running_loop()
        is_over = asyncio.Event()
        starting.add_done_callback(lambda _: soon(loop, is_over.set))
        with after_own_handlers(lambda: soon(loop, is_over.set)):
            await is_over.wait()

        if starting.done():
            await starting
        elif not self._with_block.is_lifespan:  # a server goes on to its ordinary shutdown
            raise StartError(f"node {self.nid} stopped before it was ready: it was told to stop")

    def _start_and_wait(self) -> None:
        """Do the blocking part of `__aenter__`, in a thread of its own."""
        self.start()
        if self._with_block.is_lifespan:
            self._this_run.is_in_use = False  # `lifespan` sets it once the start has succeeded

        # uvicorn gives up a reload if a new worker takes 5 s to start. So such a worker does not
        # wait for the node here, and its calls wait instead.
        sharing = self._this_run.sharing
        if self._with_block.is_lifespan and sharing is not None and sharing.joins_running_server():
            return
        self.wait_ready()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        """Shut the node down cleanly. A cancellation takes effect only after the shutdown."""
        is_cancelled = isinstance(error, asyncio.CancelledError)
        with self._with_block.signals.pop_all():
            try:
                await _await_shielded(in_thread(self._finish, f"pyraft-end-{self.nid}"))
            except asyncio.CancelledError:
                is_cancelled = True
                if not self._with_block.is_signalled:
                    raise
            finally:
                self._supervisor.loop = self._with_block.coroutine = None

        # If we have cancelled the block because of a signal, exit without a traceback.
        if self._with_block.is_signalled and is_cancelled:
            raise SystemExit(self._exit.status) from None

    def _finish(self) -> None:
        """Stop the node, which may still be starting."""
        while self._with_block.starting is not None and not self._with_block.starting.done():
            # `start` clears the shutdown flag, so a request that comes too early would be lost.
            # Wait for a sign that it is past that point.
            is_sharing = self._this_run.sharing is not None and not self._stopped.is_set()
            if self.engine.running or is_sharing:
                self.shutdown()
            with contextlib.suppress(Exception):
                self._with_block.starting.get(POLL_SECONDS)

        if self.engine.running or not self._stopped.is_set():
            self.shutdown()
        self.join()

    def _interrupt_with_block(self) -> None:
        """End the block after a signal: let `wait_stopped` return, or else cancel the task."""
        if self._with_block.is_waiting:
            self.shutdown()
        elif self._with_block.coroutine is not None:
            self._with_block.is_signalled = True
            self._with_block.coroutine.cancel()

    @contextlib.asynccontextmanager
    async def lifespan(self, _app: object) -> AsyncIterator[None]:
        """Run the node with a web application: `FastAPI(lifespan=node.lifespan)`.

        A server's first workers wait until the node can answer. Those of a reload start at once.
        If a command stops the node, or it fails, the server shuts down as it does on SIGTERM.
        `shutdown()` stops only the node.
        """
        self.is_shared = True
        self._with_block.is_lifespan = True
        try:
            async with self:
                run = self._this_run
                # A real server handles SIGTERM. Under a test client, it would kill the tests.
                run.ends_on_sigterm = program_handles_sigterm()
                run.is_in_use = True
                if self.shutdown_flag:  # it has stopped since it was ready
                    self._end_web_server()
                try:
                    yield
                finally:
                    run.is_in_use = False
        finally:
            self._with_block.is_lifespan = False

    async def wait_stopped(self) -> int:
        """Serve until the node stops, and return its `exit_status`.

        `shutdown()` stops it. So do Ctrl-C, SIGTERM and SIGHUP, unless the program handles them.
        """
        loop = asyncio.get_running_loop()
        self._with_block.is_waiting = True
        try:
            with polling(loop), on_signals(self.shutdown, in_asyncio=True):
                await in_thread(self.join, f"pyraft-join-{self.nid}")
        finally:
            self._with_block.is_waiting = False
        return self.exit_status


async def _await_shielded(future: Future) -> None:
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
