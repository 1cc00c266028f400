"""Run a node inside a program, using `with` or `async with`.

The block starts once the node can answer commands. However the block exits, the node has shut down
cleanly afterwards. Unless the program handles SIGTERM and SIGHUP itself, they interrupt the block
with an exception, as Ctrl-C does, and the program exits with status 0. If it does handle SIGTERM or
Ctrl-C, we stop waiting for the node to start once its handler has run. The reason is that such a
handler often only sets a flag, which the program cannot look at while we keep it waiting.

Slow steps run in a thread, so nothing here blocks the event loop.
"""

import asyncio
import contextlib
import dataclasses
import signal
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Final, NoReturn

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


@dataclasses.dataclass(slots=True)
class _WithBlock:
    """The state of the `with` block that a program runs its node in."""

    # Closing this stack restores the signal handlers that we have replaced.
    signals: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)
    starting: Future | None = None  # the start, which runs in another thread
    coroutine: asyncio.Task[object] | None = None  # the task that runs an `async with` block
    is_lifespan: bool = False  # the block is the one in `lifespan`
    is_waiting: bool = False  # the block is in `wait_stopped`
    is_signalled: bool = False  # a signal has asked the block to exit


class NodeContextManager(Lifecycle):
    """The context manager methods of a node."""

    def __init__(self) -> None:
        super().__init__()
        self._with_block = _WithBlock()

    # In a thread

    def __enter__[SelfT: NodeContextManager](self: SelfT) -> SelfT:
        """Start the node and wait until it can answer. See `start` and `wait_ready` for errors.

        This waits for the other members without a time limit. To set one, call `start()` and
        `wait_ready(30)`. In the block, Ctrl-C raises KeyboardInterrupt, and SIGTERM and SIGHUP end
        the program with status 0. Your own signal handlers stay, and must call `shutdown()`.
        """

        def end() -> NoReturn:
            raise SystemExit(0)

        self._with_block.signals.enter_context(on_signals(end, STOP_SIGNALS))
        try:
            with after_own_handlers(self.shutdown) as is_told_to_stop:
                self.start()
                if is_told_to_stop:
                    self.shutdown()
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

    async def __aenter__[SelfT: NodeContextManager](self: SelfT) -> SelfT:
        """Like `__enter__`, without blocking the loop. Leader tasks will run in this loop."""
        loop = asyncio.get_running_loop()
        self._supervisor.run_tasks_in(loop)
        self._with_block.coroutine = asyncio.current_task()
        self._with_block.is_signalled = False

        def end() -> None:
            loop.call_soon_threadsafe(self._interrupt_with_block)

        # `polling` wakes an idle loop regularly, so that Python gets to run signal handlers.
        self._with_block.signals.enter_context(polling(loop))
        self._with_block.signals.enter_context(on_signals(end, STOP_SIGNALS))

        # This finds the program's modules on the caller's stack, in case a dedicated process has to
        # import them. The new thread could not see that stack.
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
        with after_own_handlers(lambda: soon(loop, is_over.set)) as is_told_to_stop:
            if not is_told_to_stop:
                await is_over.wait()

        # If the start is not done, a signal has ended the wait, and we raise StartError. A lifespan
        # returns normally instead: its web server has handled the signal and is about to shut down,
        # and an error would make that look like a failure.
        if starting.done():
            await starting
        elif not self._with_block.is_lifespan:
            raise StartError(f"node {self.nid} stopped before it was ready: it was told to stop")

    def _start_and_wait(self) -> None:
        """Do the blocking part of `__aenter__`, in a thread of its own."""
        self.start()
        if self._with_block.is_lifespan:
            # `start` has set `is_in_use`, with which a failure of the node ends the web server by a
            # signal. Until the node is ready, we want the exception from `wait_ready` to report it
            # instead. So we clear the flag, and `lifespan` sets it again.
            self._this_run.is_in_use = False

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
                self._supervisor.run_tasks_in(None)
                self._with_block.coroutine = None

        # If we have cancelled the block because of a signal, exit without a traceback.
        if self._with_block.is_signalled and is_cancelled:
            raise SystemExit(self._exit.status) from None

    def _finish(self) -> None:
        """Stop the node, which may still be starting."""
        while self._with_block.starting is not None and not self._with_block.starting.done():
            # `start` clears the shutdown flag, so a request that comes too early would be lost.
            # It is past that point once the engine runs. A shared node may never run its engine
            # here, so we look at `_stopped`, which `start` clears right after the flag.
            is_sharing = self._this_run.sharing is not None and not self._stopped.is_set()
            if self.engine.thread.running or is_sharing:
                self.shutdown()
            with contextlib.suppress(Exception):
                self._with_block.starting.get(POLL_SECONDS)

        # A client of a shared node runs no engine, so only `_stopped` shows that it has started.
        if self.engine.thread.running or not self._stopped.is_set():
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

                # To end the server, we send SIGTERM to our own process, but only if that has a
                # handler. A real server has one. Under a test client, the signal would kill the
                # tests.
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
            # `in_asyncio` also replaces the Ctrl-C handler that `asyncio.run` installs.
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
    future.get(0)  # raises its error, if it has one
