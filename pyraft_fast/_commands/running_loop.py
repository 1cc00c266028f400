"""Decides which event loop the program's commands see.

A machine's code may run in the serving thread, in its caller's thread or in a test. If it saw a
loop in some of them, Django's ORM and `asyncio.run` would fail only there. So it sees none.
A handler always sees its node's loop, on which programs schedule work.

Programs of earlier releases may do that in a machine's command too. One that fails for lack of a
loop has changed nothing, so `CommandRun` runs it again with the loop, and warns.
"""

from __future__ import annotations

import threading
from asyncio import _get_running_loop, _set_running_loop
from collections.abc import Callable
from typing import Any, Final, TypeVar

T = TypeVar("T")


def with_loop(loop: Any, function: Callable[..., T], *arguments: Any) -> T:
    """Call a function as if this loop were running, or with None, as if no loop were."""
    running = _get_running_loop()
    try:
        _set_running_loop(loop)
        return function(*arguments)
    finally:
        _set_running_loop(running)


class HiddenLoop(threading.local):
    """Hides a thread's loop for a whole batch of calls, which is cheaper than for each."""

    loop: Any = None

    def hide(self) -> None:
        self.loop = _get_running_loop()
        _set_running_loop(None)

    def restore(self) -> None:
        _set_running_loop(self.loop)
        self.loop = None


hidden: Final = HiddenLoop()
