"""Lets the ready-made machines change, although old logs need their code and its fingerprints."""

import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any, Final

from pyraft_fast._store.rules import COMPUTED_WRITES, REVISED_READY_WRITES
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.shape import Shape

Write = Callable[..., Any]

_OLD_WRITES: Final[dict[Write, Write]] = {}  # by the method that has replaced each
_NEW_FIELDS: Final[dict[type[Machine], set[str]]] = {}


def keep_for_replays(kind: type[Machine], old: type, new_fields: set[str]) -> None:
    """Let the functions of `old` stand in for a machine's writes where every node runs those.

    `new_fields` are the fields and indexes that the machine did not have then.
    """
    _NEW_FIELDS[kind] = new_fields
    for name, old_write in inspect.getmembers(old, inspect.isfunction):
        command = vars(kind)[name]
        command.method = _choosing(command.method, old_write)
        _OLD_WRITES[command.method] = old_write


def _choosing(write: Write, old_write: Write) -> Write:
    """The choice is made inside the method, since subclasses and other machines call it too."""

    @wraps(write)
    def choose(machine: Machine, /, *args: Any, **kwargs: Any) -> Any:
        store = machine._work.store
        if store.level < REVISED_READY_WRITES:
            is_in_plain_handler = store.tracker.handler is not None
            if store.level < COMPUTED_WRITES or is_in_plain_handler:
                return old_write(machine, *args, **kwargs)
        return write(machine, *args, **kwargs)

    return choose


def keep_fingerprints(shape: Shape, method: Method) -> None:
    """Give a write of a ready-made machine, or of its subclass, the fingerprints in old logs."""
    old_shape, old_method = as_released(shape, method)
    if old_shape is not shape:
        shape.known_codes[method.name] = old_shape.codes(old_method)


def new_fields_of(shape: Shape) -> set[str]:
    """The fields and indexes of a ready-made machine that old logs do not know."""
    return {name for base in shape.kind.__mro__ for name in _NEW_FIELDS.get(base, ())}


def as_released(shape: Shape, method: Method) -> tuple[Shape, Method]:
    """A ready-made machine and its write as old logs know them. Others are returned unchanged."""
    new_fields = new_fields_of(shape)
    if not new_fields or not method.is_write:
        return shape, method
    old_shape = shape._replace(
        fields={name: form for name, form in shape.fields.items() if name not in new_fields},
        tables={name: forms for name, forms in shape.tables.items() if name not in new_fields},
        indexes={name: index for name, index in shape.indexes.items() if name not in new_fields},
    )
    return old_shape, method._replace(function=_OLD_WRITES.get(method.function, method.function))
