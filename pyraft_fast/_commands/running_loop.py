"""Decides which event loop the program's commands see.

A machine's code may run in the serving thread, in its caller's thread or in a test. If it saw a
loop in some of them, Django's ORM and `asyncio.run` would fail only there. So it sees none.
A handler always sees its node's loop, on which programs schedule work.
"""

from asyncio import current_task
from collections.abc import Callable
from typing import Any, Final, TypeVar

from pyraft_fast._runtime.asyncio_internals import (
    enter_task,
    leave_task,
    loop_or_none,
    set_running_loop,
)

T = TypeVar("T")
_hidden_tasks: Final[dict[int, Any]] = {}  # by the id of their loop, which runs in one thread


def set_loop(loop: Any) -> Any:
    """Set this thread's running loop, or hide it with None. Returns the former one.

    The thread's current task goes with its loop, or no other task could run.
    """
    running = loop_or_none()
    if running is not None and (task := current_task(running)) is not None:
        leave_task(running, task)
        _hidden_tasks[id(running)] = task
    set_running_loop(loop)
    if _hidden_tasks and (task := _hidden_tasks.pop(id(loop), None)) is not None:
        enter_task(loop, task)
    return running


def with_loop(loop: Any, function: Callable[..., T], *arguments: Any) -> T:
    """Call a function as if this loop were running, or with None, as if no loop were."""
    running = loop_or_none()
    try:
        set_loop(loop)
        return function(*arguments)
    finally:
        set_loop(running)
