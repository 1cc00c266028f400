"""A running leader task: a coroutine in an event loop, or a function in a thread.

A task that raises is logged and restarted with exponential backoff. A task that returns is done.
"""

import asyncio
import inspect
import signal
import threading
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from traceback import walk_tb
from typing import Any, Final

from pyraft_fast._calling import blocked_threads
from pyraft_fast._ipc.loop import soon
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.errors import ConfigError, Uncertain

logger = get_logger(__name__)

PAUSE_SECONDS: Final = 1.0  # before a failed task restarts; doubles each time
PAUSE_SECONDS_MAX: Final = 30.0
Task = Callable[..., Any]


def title_of(task: Task) -> str:
    """A task's name in log lines."""
    return getattr(task, "__qualname__", None) or repr(task)


def is_coroutine(task: Task) -> bool:
    """Whether calling the task returns a coroutine."""
    return inspect.iscoroutinefunction(task) or inspect.iscoroutinefunction(
        getattr(task, "__call__", None)  # noqa: B004 - an object with an async __call__
    )


def check_task(task: Any) -> None:
    """Raise ConfigError unless `task` has the signature of a leader task."""
    example = "async def ship(node, token)"
    given = 2
    if callable(task) and not is_coroutine(task):
        example, given = "def ship(node, token, ending)", 3
    try:
        signature_of(task).bind(*range(given))
    except TypeError as error:
        raise ConfigError(
            f"{title_of(task)} cannot be a leader task: {error}. Define it like {example}"
        ) from None
    except ValueError:  # its signature is not available
        return


def pauses() -> Iterator[float]:
    """The delays before successive restarts of a failing task."""
    seconds = PAUSE_SECONDS
    while True:
        yield seconds
        seconds = min(2 * seconds, PAUSE_SECONDS_MAX)


def _log_failure(title: str, seconds: float) -> None:
    logger.exception("leader task %s failed; restarting it in %.0f s", title, seconds)


def _ends_program(error: SystemExit) -> bool:
    """Whether the exit reports success, or comes from a signal handler that ran inside a task."""
    handlers = [getattr(signal.getsignal(one), "__code__", None) for one in signal.valid_signals()]
    is_signal = any(frame.f_code in handlers for frame, _ in walk_tb(error.__traceback__))
    return threading.current_thread() is threading.main_thread() and (is_signal or not error.code)


class LoopRun:
    """A coroutine function in an event loop. `on_done` is called when it has ended."""

    def __init__(
        self,
        task: Task,
        given: tuple[object, ...],
        loop: asyncio.AbstractEventLoop,
        on_done: Callable[[], None],
    ) -> None:
        self.title = title_of(task)
        self._call: Callable[[], Awaitable[object]] = partial(task, *given)
        self._loop = loop
        self._on_done = on_done
        self._running: asyncio.Task[None] | None = None
        self._is_done = self._is_cancelled = False
        soon(self._loop, self._begin)

    @property
    def has_ended(self) -> bool:
        """Whether the coroutine has finished or its loop is closed."""
        return self._is_done or self._loop.is_closed()

    def cancel(self) -> None:
        """Cancel the coroutine. A second call leaves it to clean up."""
        if not self._is_cancelled:
            self.interrupt()

    def interrupt(self) -> None:
        """The task's time is up. Cancel it again, since it may have swallowed the first one."""
        self._is_cancelled = True
        soon(self._loop, self._cancel)

    def _begin(self) -> None:
        self._running = self._loop.create_task(self._run())
        self._running.add_done_callback(self._done)

    def _cancel(self) -> None:
        if self._running is not None:
            self._running.cancel()

    def _done(self, running: asyncio.Task[None]) -> None:
        if not running.cancelled():
            running.exception()  # mark it as retrieved: sys.exit() already ended the loop
        self._is_done = True
        self._on_done()

    async def _run(self) -> None:
        for seconds in pauses():
            try:
                await self._call()
                return
            except asyncio.CancelledError:  # perhaps only of a helper that the task has awaited
                if self._running is None or self._running.cancelling():
                    raise
                _log_failure(self.title, seconds)
            except (Exception, SystemExit) as error:
                if isinstance(error, SystemExit) and _ends_program(error):
                    raise
                _log_failure(self.title, seconds)
            await asyncio.sleep(seconds)


class ThreadRun:
    """A function in its own thread, which watches an event to know when to stop."""

    def __init__(self, task: Task, given: tuple[object, ...], on_done: Callable[[], None]) -> None:
        self.title = title_of(task)
        self._ending = threading.Event()
        self._call: Callable[[], object] = partial(task, *given, self._ending)
        self._on_done = on_done
        self.has_ended = False
        self._thread = threading.Thread(target=self._run, name=f"task {self.title}", daemon=True)
        self._thread.start()

    def cancel(self) -> None:
        """Set the event that asks the function to return."""
        self._ending.set()

    def interrupt(self) -> None:
        """The task's time is up. End the waiting call that may keep it from seeing that."""
        error = Uncertain(
            "this call was still waiting when its leader task had to end; wait for a second at a "
            "time, and check `ending` in between"
        )
        blocked_threads.release(self._thread, error)

    def _run(self) -> None:
        try:
            for seconds in pauses():
                try:
                    self._call()
                    return
                except (Exception, SystemExit) as error:
                    if isinstance(error, SystemExit) and not error.code:  # like a return
                        return
                    if self._ending.is_set():
                        logger.exception("leader task %s failed while it was ending", self.title)
                        return
                    _log_failure(self.title, seconds)
                if self._ending.wait(seconds):
                    return
        finally:
            self.has_ended = True
            self._on_done()


type TaskRun = LoopRun | ThreadRun
