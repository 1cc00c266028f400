"""Timers: writes that a machine has asked for, and that run at their time.

    self.timers.after(900, key=id).release(id)

This module has the types that a program sees. `timer_table` stores the timers and runs them.
"""

from abc import abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, NoReturn


@dataclass
class Timer:
    """A waiting call. If it has raised, `error` says what, and `due` is its next attempt.

    The `arguments` are plain data: a record is a dict, an enum member is its value, and a Decimal
    or a time is text. If that would be ambiguous, as for `date | str`, the type's name comes first:
    `["date", "2027-03-01"]`.

    A timer that was set with `at` has an empty `clock`, and runs when the cluster's time of day
    reaches `due`. One that was set with `after`, or that waits for a retry, keeps its delay even
    if somebody sets the hosts' clocks. For that, `clock` records the offset between the time of day
    and the cluster's steady clock, in milliseconds. If the clocks are then put forward by an hour,
    the timer runs an hour after `due`.
    """

    command: str
    arguments: list[Any]  # as plain data
    due: datetime
    failures: int
    error: str
    clock: str = ""


class Timers[M = Any](Mapping[Any, Timer]):
    """Calls of a machine's writes that run later: `timers: Timers`.

        self.timers.after(900, key=id).release(id)

    Each call takes effect once. If it raises, it is undone and tried again later.

    A timer replaces an earlier one with the same key. Keys are compared as text, and a timer that
    is set without a key gets a unique one. The field is a mapping of the waiting timers by key.
    Write `Timers[Shop]` to have their calls type-checked.

    Timers run in the order of their times, and then of their keys. An argument that you leave out
    gets the default of the release that runs the timer. Arguments are validated again at that time,
    when a `FutureDatetime` may be in the past, so pass a record's key rather than the record.
    """

    __slots__ = ()

    def __new__(cls, *args: Any, **kwargs: Any) -> Timers[M]:
        if cls is Timers:
            raise TypeError("a node makes a machine's timers itself: write only `timers: Timers`")
        return super().__new__(cls)

    @abstractmethod
    def after(self, seconds: float | timedelta, *, key: Any = None) -> M:
        """Return a proxy. Call a write on it to schedule that write after this delay."""

    @abstractmethod
    def at(self, time: datetime, *, key: Any = None) -> M:
        """Return a proxy. Call a write on it to schedule that write for this time.

        The time needs a time zone. If it is past, the timer is due at once.
        """

    @abstractmethod
    def cancel(self, key: Any) -> bool:
        """Remove a timer, and return whether there was one."""


class LaterCalls:
    """The proxy that `after` and `at` return. Calling one of its attributes sets the timer.

    `setter` takes a write's name, and returns the function that stores a timer for it. Our own
    attribute has a mangled name, so that it cannot hide a write.
    """

    def __init__(self, setter: Callable[[str], Callable[..., None]]) -> None:
        self.__setter = setter

    def __getattr__(self, name: str) -> Callable[..., None]:
        return self.__setter(name)

    def __call__(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise TypeError("a timer's write is called by its name, as in timers.after(5).release(id)")
