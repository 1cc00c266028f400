"""Event loops, and the ways into them from other threads."""

import asyncio
import concurrent.futures.thread  # noqa: F401  # too late once a program's main thread has ended
import signal
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from pyraft_fast._ipc.os_threads import run_greenlets, start_thread
from pyraft_fast.future import Future


def new_loop() -> asyncio.AbstractEventLoop:
    """Create a uvloop, or asyncio's own loop if uvloop is not installed."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop


def soon(loop: asyncio.AbstractEventLoop, function: Callable[..., object], *given: object) -> bool:
    """Call a function in a loop, from any thread. Returns False if the loop is closed."""
    try:
        loop.call_soon_threadsafe(function, *given)
    except RuntimeError:
        return False
    return True


async def value_of(future: Future, caller: Future | None = None) -> Any:
    """Wait for a value or an error. The future is paused and abandoned along with `caller`."""
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    future.add_done_callback(lambda _: soon(loop, arrived.set))
    if caller is not None:
        caller.depend_on(future)
    await arrived.wait()
    return future.value


def run_until_stopped(loop: asyncio.AbstractEventLoop) -> None:
    """Like `run_forever`, but `sys.exit` in a task ends only that one and those that await it."""
    while True:
        with suppress(SystemExit, KeyboardInterrupt):
            return loop.run_forever()


class LoopThread:
    """Runs a new event loop in a thread of its own."""

    def __init__(self, name: str) -> None:
        self.loop = new_loop()
        self._ended = threading.Event()
        start_thread(self._run, name)

    def _run(self) -> None:
        # A write to a closed socket must not kill a program that has restored SIGPIPE's default.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGPIPE})
        loop = self.loop
        run_greenlets(loop)
        run_until_stopped(loop)
        for task in asyncio.all_tasks(loop):
            task.cancel()
        while asyncio.all_tasks(loop):
            loop.run_until_complete(asyncio.sleep(0))
        loop.run_until_complete(asyncio.sleep(0))  # transports finish closing
        loop.close()
        self._ended.set()

    def stop(self) -> None:
        """Cancel the tasks, close the loop, and wait for that."""
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._ended.wait()
