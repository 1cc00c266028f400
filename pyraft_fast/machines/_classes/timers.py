"""Timers: writes that a machine has asked for, and that run at their time.

    self.timers.after(900, key=id).release(id)

This module has the types that a program sees. `timer_table` stores the timers and runs them.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

if TYPE_CHECKING:
    import typing_extensions

    M = typing_extensions.TypeVar("M", default=Any)
else:
    M = TypeVar("M")


@dataclass
class Timer:
    """A waiting call. If it has raised, `error` says what, and `due` is its next attempt.

    `clock` is empty if it follows the calendar. Otherwise it names the setting of the clock that
    `due` refers to, and the timer keeps its delay when that clock is corrected.
    """

    command: str
    arguments: list[Any]  # as plain data
    due: datetime
    failures: int
    error: str
    clock: str = ""


class Timers(Mapping[Any, Timer], Generic[M]):
    """Calls of a machine's writes that run later, once each: `timers: Timers`.

        self.timers.after(900, key=id).release(id)

    A timer replaces an earlier one with the same key. Keys are compared as text. As a mapping, it
    has the waiting timers by key. Write `Timers["Shop"]` to have their calls type-checked.
    """

    __slots__ = ()

    @abstractmethod
    def after(self, seconds: float | timedelta, *, key: Any = None) -> M:
        """The machine's writes, one of which is to run after this long."""

    @abstractmethod
    def at(self, time: datetime, *, key: Any = None) -> M:
        """The machine's writes, one of which is to run at this time, or at once if it is past."""

    @abstractmethod
    def cancel(self, key: Any) -> bool:
        """Remove a timer, and return whether there was one."""


class LaterCalls:
    """The proxy that `after` and `at` return. Calling one of its attributes sets the timer.

    A bare `timers.after(5)` sets nothing, so we warn if the proxy is dropped without a call.
    `setter` takes a write's name, and returns the function that stores a timer for it. Our own
    attributes have mangled names, so that they cannot hide a write.
    """

    def __init__(self, setter: Callable[[str], Callable[..., None]]) -> None:
        self.__setter = setter
        self.__is_used = False

    def __getattr__(self, name: str) -> Callable[..., None]:
        self.__is_used = True  # if the next line raises, no warning is needed
        set_timer = self.__setter(name)
        self.__is_used = False

        def call(*args: Any, **kwargs: Any) -> None:
            self.__is_used = True
            set_timer(*args, **kwargs)

        return call

    def __del__(self) -> None:
        if not self.__is_used:
            logger.warning("no timer was set: call its write, as in timers.after(5).release(id)")
