"""Waits for a node to end, and stops it on a signal.

Python runs signal handlers only in the main thread. A signal does not wake that thread if it
arrives just before a sleep, or is delivered to another thread. So we sleep in short intervals.
"""

import asyncio
import contextlib
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Collection, Iterator
from types import FrameType
from typing import Any, Final

POLL_SECONDS: Final = 0.2
DEFAULTS: Final[dict[signal.Signals, Any]] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
    signal.SIGHUP: signal.SIG_DFL,  # the terminal is closed
}


def wait_for_end(ended: threading.Event, stop: Callable[[], None], timeout: float | None) -> bool:
    """Wait for `ended`, with `on_signals` in effect. Returns False after `timeout` seconds."""
    until = math.inf if timeout is None else time.monotonic() + timeout
    with on_signals(stop):
        while not ended.wait(min(POLL_SECONDS, max(0.0, until - time.monotonic()))):
            if time.monotonic() >= until:
                return False
        return True


@contextlib.contextmanager
def on_signals(
    stop: Callable[[], None],
    numbers: Collection[signal.Signals] = tuple(DEFAULTS),
    in_asyncio: bool = False,
) -> Iterator[None]:
    """Call `stop` on SIGINT, SIGTERM and SIGHUP, unless the program handles them itself.

    Outside the main thread this does nothing, because `signal.signal` would raise there.

    `asyncio.run` installs a Ctrl-C handler that cancels its main task. With `in_asyncio` we replace
    that too, so that a task that waits for the node to stop returns normally.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    is_notified = False
    owner = os.getpid()

    def handle(number: int, _frame: FrameType | None) -> None:
        if os.getpid() != owner:  # a child that the program forked: it has no node to stop
            signal.signal(number, DEFAULTS[signal.Signals(number)])
            signal.raise_signal(number)
            return
        # A second signal may interrupt `stop`, and would deadlock on its locks.
        nonlocal is_notified
        if not is_notified:
            is_notified = True
            stop()

    before = {number: signal.getsignal(number) for number in numbers}
    taken = {
        number: handler
        for number, handler in before.items()
        if handler is DEFAULTS[number] or (in_asyncio and _is_of_asyncio(handler))
    }
    for number in taken:
        signal.signal(number, handle)

    try:
        yield
    finally:
        for number, handler in taken.items():
            if signal.getsignal(number) is handle:  # the program may have replaced it
                signal.signal(number, handler)


@contextlib.contextmanager
def after_own_handlers(notify: Callable[[], object]) -> Iterator[bool]:
    """Call `notify` after the program's own handler of SIGINT or SIGTERM, if it has one.

    Such a handler often just sets a flag for the program's main loop. While `with node:` waits for
    the node to start, that loop does not run, and the signal would have no effect. So the caller
    passes a `notify` that ends its wait. This yields True if such a signal has come already.
    """
    own: dict[int, Any] = {}

    def handle(number: int, frame: FrameType | None) -> None:
        own[number](number, frame)
        notify()

    if threading.current_thread() is threading.main_thread():
        for ending in (signal.SIGINT, signal.SIGTERM):
            handler = signal.getsignal(ending)
            if _is_of_program(handler):
                own[ending] = handler
                signal.signal(ending, handle)
    try:
        yield any(map(_has_had_signal, own.values()))
    finally:
        for number, handler in own.items():
            if signal.getsignal(number) is handle:
                signal.signal(number, handler)


def _has_had_signal(handler: object) -> bool:
    """Whether a web server's handler has run already.

    A worker of uvicorn installs its handler before it imports the application. The handler only
    sets `should_exit` on the server, which ignores that until the lifespan has started.
    """
    return getattr(getattr(handler, "__self__", None), "should_exit", False) is True


def program_handles_sigterm() -> bool:
    """Whether this is the main thread of a program with its own handler, as a web server has."""
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and _is_of_program(signal.getsignal(signal.SIGTERM))


def _is_of_program(handler: object) -> bool:
    """Whether the program installed this handler, and not Python, `asyncio.run` or this module."""
    if not callable(handler) or handler is signal.default_int_handler:
        return False
    return not _is_of_asyncio(handler) and getattr(handler, "__module__", "") != __name__


def _is_of_asyncio(handler: object) -> bool:
    # Its handler is a `functools.partial` of a method of `asyncio.Runner`.
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    return type(owner).__module__ == "asyncio.runners"


@contextlib.contextmanager
def polling(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Wake an idle event loop regularly, so that it notices signals."""
    timer: asyncio.TimerHandle | None = None

    def poll() -> None:
        nonlocal timer
        timer = loop.call_later(POLL_SECONDS, poll)

    if threading.current_thread() is threading.main_thread():
        poll()
    try:
        yield
    finally:
        if timer is not None:
            timer.cancel()
