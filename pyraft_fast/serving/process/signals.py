"""How a thread waits for the end of a node while signals may ask for it.

Python runs a signal's handler in the main thread only, between two steps of it. A signal that came
just before that thread began to sleep, or that the kernel gave to another thread, does not wake it.
So it sleeps in slices.
"""

from __future__ import annotations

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

LOOK_SECONDS: Final = 0.2
DEFAULTS: Final[dict[signal.Signals, Any]] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
    signal.SIGHUP: signal.SIG_DFL,  # the terminal is closed
}


def wait_for_end(ended: threading.Event, stop: Callable[[], None], timeout: float | None) -> bool:
    """Wait until `ended` is set; False when it is not within `timeout` seconds.

    In the main thread the signals of `on_signals` call `stop` meanwhile, unless the program handles
    them.
    """
    until = math.inf if timeout is None else time.monotonic() + timeout
    with on_signals(stop):
        while not ended.wait(min(LOOK_SECONDS, max(0.0, until - time.monotonic()))):
            if time.monotonic() >= until:
                return False
        return True


@contextlib.contextmanager
def on_signals(
    stop: Callable[[], None],
    numbers: Collection[signal.Signals] = tuple(DEFAULTS),
    in_asyncio: bool = False,
) -> Iterator[None]:
    """Within it SIGINT, SIGTERM and SIGHUP call `stop`, unless the program handles them.

    Only in the main thread, which alone may say what a signal does. `in_asyncio`: what
    `asyncio.run` does at SIGINT is not the program's own.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    is_told = False
    owner = os.getpid()

    def handle(number: int, _frame: FrameType | None) -> None:
        if os.getpid() != owner:  # a child that the program forked: it has no node to stop
            signal.signal(number, DEFAULTS[signal.Signals(number)])
            signal.raise_signal(number)
            return
        # The next signal may come within `stop`, which holds locks that it would wait for.
        nonlocal is_told
        if not is_told:
            is_told = True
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
            if signal.getsignal(number) is handle:  # else the program handles it by now
                signal.signal(number, handler)


def _is_of_asyncio(handler: object) -> bool:
    """Whether `asyncio.run` has set it, which cancels the program's coroutine."""
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    return type(owner).__module__ == "asyncio.runners"


@contextlib.contextmanager
def looking(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Within it an event loop that has nothing to do looks for signals, too, now and then."""
    timer: asyncio.TimerHandle | None = None

    def look() -> None:
        nonlocal timer
        timer = loop.call_later(LOOK_SECONDS, look)

    if threading.current_thread() is threading.main_thread():
        look()
    try:
        yield
    finally:
        if timer is not None:
            timer.cancel()
