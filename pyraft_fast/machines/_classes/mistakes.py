"""Finds mistakes in a machine's class that Python accepts, and that would do harm later.

A list without an annotation, for example, works on one node, but no other node sees its changes.
"""

import inspect
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from types import CoroutineType, FunctionType
from typing import Any

from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._values.models import is_record
from pyraft_fast.machines._values.record_classes import is_frozen

logger = get_logger(__name__)


def check_unannotated(machine_class: type[Machine], annotated_names: set[str]) -> None:
    """Report class attributes that look like state and would differ from node to node.

    A list, dict, set or bytearray raises ConfigError. A deque or a mutable record only gets a
    warning, as does a command that another decorator hides. So does any inherited attribute, since
    released programs with such a base class must keep starting.
    """
    class_name = machine_class.__name__
    attributes: dict[str, Any] = {}
    for base in reversed(machine_class.__mro__):
        if base not in Machine.__mro__:
            attributes.update(vars(base))

    for name, value in attributes.items():
        is_container = isinstance(value, list | dict | set | bytearray)
        is_exempt = name in annotated_names or name.startswith("__")
        if not is_exempt and is_container and name in vars(machine_class):
            raise ConfigError(
                f"{class_name}.{name} would not be replicated; to make it part of the state, "
                f"annotate it, as in {name}: {type(value).__name__}[...]; a constant needs ClassVar"
            )
        cls = type(value)
        is_mutable = is_container or cls is deque or (is_record(cls) and not is_frozen(cls))
        if not is_exempt and is_mutable:
            logger.warning(
                "changes to %s.%s would be lost: annotate it with its type to make it part of the "
                "state, or with ClassVar if it is a constant",
                class_name,
                name,
            )
        if _wraps_command(name, value):
            logger.warning(
                "%s.%s is no command, because another decorator is above @write or @read; move it "
                "below",
                class_name,
                name,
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


def warn_of_missing_version(machine_class: type[Machine]) -> None:
    """Warn if a subclass of a versioned machine states no version, since none is inherited."""
    if machine_class.machine_version:
        return
    # Such a subclass counts as version 1, so only a parent with a higher version is a problem.
    for parent in machine_class.__mro__[1:]:
        attributes = vars(parent)
        if (
            attributes.get("machine_name") == machine_class.machine_name
            and attributes["machine_version"] > 1
        ):
            logger.warning(
                "%s states no version, so it takes the data of version 1 without the migration of "
                "%s; repeat version= and earlier=",
                machine_class.__name__,
                parent.__name__,
            )
