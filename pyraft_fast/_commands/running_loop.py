"""Decides which event loop the program's commands see.

A machine's code may run in the serving thread, in its caller's thread or in a test. If it saw a
loop in some of them, Django's ORM and `asyncio.run` would fail only there. So it sees none.
A handler always sees its node's loop, on which programs schedule work.
"""

import threading
from asyncio import current_task
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._runtime.asyncio_internals import (
    enter_task,
    leave_task,
    loop_or_none,
    set_running_loop,
)

_hidden_tasks: Final[dict[int, Any]] = {}  # by the id of their loop, which runs in one thread


def set_loop(loop: Any) -> None:
    """Set the running loop. The thread's current task goes with it, or no other could run."""
    running = loop_or_none()
    if running is not None and (task := current_task(running)) is not None:
        leave_task(running, task)
        _hidden_tasks[id(running)] = task
    set_running_loop(loop)
    task = _hidden_tasks.pop(id(loop), None)
    if task is not None:
        enter_task(loop, task)


def with_loop[T](loop: Any, function: Callable[..., T], *arguments: Any) -> T:
    """Call a function as if this loop were running, or with None, as if no loop were."""
    running = loop_or_none()
    try:
        set_loop(loop)
        return function(*arguments)
    finally:
        set_loop(running)


class HiddenLoop(threading.local):
    """Hides a thread's loop for a whole batch of calls, which is cheaper than for each."""

    loop: Any = None

    def hide(self) -> None:
        self.loop = loop_or_none()
        set_loop(None)

    def restore(self) -> None:
        set_loop(self.loop)
        self.loop = None


hidden: Final = HiddenLoop()
