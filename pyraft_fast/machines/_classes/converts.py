"""The decorator that marks a function as the migration of one field.

    class Shop(Machine, version=2, earlier=[ShopV1]):
        prices: dict[str, int]

        @converts("prices")
        def to_cents(old: float) -> int: ...

A misplaced converter would never run, and the data would stay unconverted. So we keep track of
those that no class has claimed.
"""

import inspect
import sys
from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar
from weakref import WeakSet

from pyraft_fast.errors import ConfigError


def converts(field: str, source: str | None = None) -> Callable[[Callable[..., Any]], Converter]:
    """Mark a static method that migrates the values of `field` one at a time.

    It takes the old value, annotated with its old type, and returns the new one. `source` is the
    name that the field had in the previous version, if it was renamed.

    Items keep their key, position and expiry. A converter runs in the rehearsal and again
    afterwards, so it must have no side effects. It is not called for a single value that no write
    has ever assigned. That gets the new class's default, unless `migrate` assigns it.

    For a `Timers` field, it takes and returns a `Timer`, and can change its `arguments`.

    pydantic picks the member of an `IntEnum` by its number. If the numbers have changed, pass
    `Status[old.name]` to the model, and not the old member.
    """
    return partial(Converter, field, source or field)


class Converter:
    """A function that turns one stored value of the previous version into one of this version."""

    # The converters that have not become an attribute of any class. They would never run, and
    # their data would stay unconverted, so the plan of a migration looks for them.
    unclaimed: ClassVar[WeakSet[Converter]] = WeakSet()

    def __init__(self, field: str, source: str, function: Callable[..., Any]) -> None:
        # `__func__` is the function inside a `staticmethod`.
        if isinstance(getattr(function, "__func__", function), Converter):
            raise ConfigError(f"the converter for {field} has two @converts: write one per field")
        self.field = field
        self.source = source
        self.function: Callable[..., Any] = getattr(function, "__func__", function)

        # If the class body has an earlier converter with this name, we are about to replace it.
        # Keep it alive, so that it stays in the weak set and is reported. Frame 1 is the class
        # body, because the `partial` that `converts` returns adds no frame.
        name = getattr(self.function, "__name__", "")
        hidden = sys._getframe(1).f_locals.get(name)
        self._hidden = hidden if isinstance(hidden, Converter) else None
        self.unclaimed.add(self)

    def __set_name__(self, owner: type, name: str) -> None:
        self.unclaimed.discard(self)


def unclaimed_fields(machine_class: type) -> set[str]:
    """Return the fields for which a machine's module has a converter that would never run.

    It may stand outside the class, or be hidden by a decorator or by a method of the same name.
    """
    functions = [(one.field, one.function) for one in Converter.unclaimed]
    return {
        field
        for field, function in functions
        if inspect.isfunction(function)
        and function.__module__ == machine_class.__module__
        and function.__qualname__.rpartition(".")[0] in ("", machine_class.__qualname__)
    }
