"""Finds mistakes in a machine's class that Python accepts, and that would do harm later.

A list without an annotation, for example, works on one node, but no other node sees its changes.
"""

import inspect
from collections.abc import Callable, Iterator, MutableMapping, MutableSequence, MutableSet
from contextlib import suppress
from types import CoroutineType, FunctionType
from typing import Any, Final

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._values.pydantic_classes.models import is_record
from pyraft_fast.machines._values.records.class_behaviour import is_frozen

CONTAINERS: Final = (MutableSequence, MutableMapping, MutableSet)


def attribute_mistakes(machine_class: type[Machine], annotated_names: set[str]) -> Iterator[str]:
    """Describe the mutable attributes without an annotation, and the hidden commands."""
    attributes: dict[str, Any] = {}
    for base in reversed(machine_class.__mro__):
        if base not in Machine.__mro__:
            attributes.update(vars(base))

    for name, value in attributes.items():
        where, cls = f"{machine_class.__name__}.{name}", type(value)
        is_container = issubclass(cls, CONTAINERS)
        is_mutable = is_container or (is_record(cls) and not is_frozen(cls))
        if is_mutable and name not in annotated_names and not name.startswith("__"):
            yield (
                f"{where} would not be replicated; to make it part of the state, annotate it, as "
                f"in {name}: {cls.__name__}{'[...]' * is_container}; a constant or a cache needs "
                "ClassVar"
            )
        if _wraps_command(name, value):
            yield (
                f"{where} is no command, because another decorator is above @write or @read; move "
                "it below"
            )


def _wraps_command(name: str, value: Any) -> bool:
    """Whether an attribute is a decorator's wrapper around the command of the same name."""
    inner = [inspect.getattr_static(value, "__wrapped__", None)]
    if isinstance(value, FunctionType):
        for cell in value.__closure__ or ():
            with suppress(ValueError):  # the cell is empty
                inner.append(cell.cell_contents)
    return any(type(wrapped) is Command and wrapped.__name__ == name for wrapped in inner)


def check_synchronous(function: Callable[..., Any], called: str) -> None:
    """Raise ConfigError for a coroutine or generator, whose body would run after the command."""
    tests = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
    if any(test(function) for test in tests):
        raise ConfigError(f"{called} must finish before it returns: make it a plain method")


def check_finished(result: object) -> None:
    """Raise TypeError for the result of an `async def` that a decorator has hidden."""
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError(f"{result.__name__} must finish before it returns: make it a plain method")


def explain_missing_timers(error: BaseException) -> None:
    """Add the fix to Python's error for `self.timers` in a machine that declares no such field.

    `Machine.__getattr__` could raise a better error, but would slow down every other attribute.
    """
    is_missing = isinstance(error, AttributeError) and error.name == "timers"
    machine = getattr(error, "obj", None) if is_missing else None
    if isinstance(machine, Machine):
        name = type(machine).__name__
        error.args = (
            f"{name!r} object has no attribute 'timers', because a machine must declare its "
            f"timers: add the field `timers: Timers` to {name}, and import Timers from pyraft_fast",
        )


def version_mistakes(machine_class: type[Machine]) -> Iterator[str]:
    """Describe a versioned machine's subclass that states no version, since none is inherited."""
    if machine_class.machine_version:
        return
    # Such a subclass counts as version 1, so only a parent with a higher version is a problem.
    for parent in machine_class.__mro__[1:]:
        attributes = vars(parent)
        if (
            attributes.get("machine_name") == machine_class.machine_name
            and attributes["machine_version"] > 1
        ):
            yield (
                f"{machine_class.__name__} states no version, so it would take the data of version "
                f"1 without the migration of {parent.__name__}; repeat version= and earlier=, or "
                "write version=1 if this class has stored data already"
            )
            return
