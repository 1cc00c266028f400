"""Keeps commands from holding state in a machine's ordinary attributes, which are not replicated.

- A class attribute without an annotation that a method assigns, like `issued = 0`, is a field.
- Any other attribute that a command sets lasts for that command, as do the caches of its methods.
"""

from __future__ import annotations

import dis
import functools
import inspect
from collections.abc import Iterator
from types import CodeType, FunctionType
from typing import Any, Final

from pyraft_fast._loggers import get_logger
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._state.tables import Field, StoredDict
from pyraft_fast.machines._state.transaction import GONE
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

PLAIN_TYPES: Final = (int, float, str, bool, type(None))  # for a field that begins as None
MISSING: Final = object()


class ImplicitField:
    """The descriptor for a field without an annotation. A value in the instance hides it."""

    def __init__(self, name: str, default: Any, form: ValueType) -> None:
        self.name = name
        self.default = default
        self.form = form

    def __get__(self, machine: Any, kind: Any) -> Any:
        transaction = getattr(machine, "_work", None)
        if transaction is None or not transaction.is_open:
            return self.default
        value = machine._fields.fetch(self.name)
        return self.default if value is GONE else value

    def fits(self, value: Any) -> bool:
        """Whether a value would come back as it is."""
        if self.default is None:
            return type(value) in PLAIN_TYPES
        return type(value) is self.form.kind or (type(value), self.form.kind) == (int, float)


def implicit_fields(kind: type, annotated: set[str]) -> dict[str, ImplicitField]:
    """The class attributes without an annotation that methods assign, if they can be stored."""
    found = {}
    for name in sorted({*_assigned_names(kind)} - annotated):
        default = inspect.getattr_static(kind, name, MISSING)
        default = default.default if isinstance(default, ImplicitField) else default
        if default is MISSING or hasattr(default, "__get__"):
            continue
        hint = int | float | str | bool | None if default is None else type(default)
        try:
            form = ValueType(hint, name)
        except ConfigError:
            continue
        if form.is_frozen:
            found[name] = ImplicitField(name, default, form)
    return found


def _assigned_names(kind: type) -> Iterator[str]:
    for cls in kind.__mro__:
        for name, value in vars(cls).items():
            function = getattr(value, "method", None) or getattr(value, "fset", None) or value
            if name != "__init__" and inspect.isfunction(function):
                yield from _assigned_in(getattr(inspect.unwrap(function), "__code__", None))


def _assigned_in(code: object) -> Iterator[str]:
    if isinstance(code, CodeType):
        yield from (op.argval for op in dis.get_instructions(code) if op.opname == "STORE_ATTR")
        for inner in code.co_consts:
            yield from _assigned_in(inner)


def assign_attribute(machine: Any, name: str, value: Any) -> None:
    """Set an attribute that the class has, but does not annotate. Raises CommandError."""
    own, declared = vars(machine), inspect.getattr_static(type(machine), name, None)
    transaction = own.get("_work")
    if transaction is None or not transaction.is_open or hasattr(declared, "__set__"):
        object.__setattr__(machine, name, value)
        return
    is_write = transaction.is_write and not isinstance(declared, functools.cached_property)
    is_field = isinstance(declared, ImplicitField) and name not in own and declared.fits(value)
    if is_write and is_field:
        machine._fields.assign(name, value)
    elif is_write and not name.startswith("_"):
        raise CommandError(_not_replicated(machine, name, value, ":"))
    else:
        assign_for_command(machine, name, value, transaction.resets)


def assign_for_command(machine: Any, name: str, value: Any, resets: dict[Any, Any]) -> None:
    """Set an ordinary attribute, and add a function that restores it to `resets`."""
    own, key = vars(machine), (id(machine), name)
    if key not in resets:
        resets[key] = functools.partial(_restore, own, name, own.get(name, MISSING))
        logger.warning("%s", _not_replicated(machine, name, value, "; if it is state,"))
    own[name] = value


def _not_replicated(machine: Any, name: str, value: Any, joint: str) -> str:
    sets = f"{machine._work.command} sets {type(machine).__name__}.{name}"
    if name in machine._shape.indexes:
        return f"{sets}, which is an index and follows its table: change the table instead"
    advice = f"annotate it in the class, as in {name}: {type(value).__name__}"
    return f"{sets}, which is not replicated{joint} {advice}"


def _restore(own: dict[str, Any], name: str, value: Any) -> None:
    if value is MISSING:
        own.pop(name, None)
    else:
        own[name] = value


def reset_caches(machine: Any) -> None:
    """Have the caches of a machine's properties and methods emptied before each command."""
    own, resets = vars(machine), machine._work.resets
    for cls in type(machine).__mro__:
        for name, value in vars(cls).items():
            function = getattr(value, "fget", None) or getattr(value, "method", None) or value
            if isinstance(value, functools.cached_property):
                resets[id(machine), name] = functools.partial(own.pop, name, None)
            while isinstance(function, FunctionType | functools._lru_cache_wrapper):
                if isinstance(function, functools._lru_cache_wrapper):
                    resets[function] = function.cache_clear
                function = getattr(function, "__wrapped__", None)


def bindings_of(machine: Any) -> list[tuple[Any, Any, str, Any]]:
    """Each field's owner, namespace, name and object there, for the instance and for its class."""
    kind = type(machine)
    names = [name for name, value in vars(kind).items() if type(value) is Field]
    names += [name for name, value in vars(machine).items() if isinstance(value, StoredDict)]
    places = [(owner, name) for owner in (machine, kind) for name in names]
    places += [(kind, name) for name, value in vars(kind).items() if type(value) is ImplicitField]
    return [(owner, vars(owner), name, vars(owner).get(name, MISSING)) for owner, name in places]


def refuse_rebound(bindings: list[tuple[Any, Any, str, Any]], command: str) -> None:
    """Put the fields back, or later writes would change objects that are not stored.

    An attribute without an annotation only gets a warning, since it may be a local counter.
    """
    rebound = ""
    for at, (owner, space, name, value) in reversed([*enumerate(bindings)]):
        if space.get(name, MISSING) is value:
            continue
        if type(value) is ImplicitField:
            del bindings[at]
            logger.warning(
                "%s sets %s through the class, which is not replicated; if it is state, write "
                "self.%s = ...", command, name, name,
            )  # fmt: skip
            continue
        rebound = name
        if not isinstance(owner, type):
            _restore(space, name, value)
        elif value is MISSING:
            delattr(owner, name)
        else:
            setattr(owner, name, value)
    if rebound:
        raise CommandError(
            f"{command} was undone, because {rebound} was set through the class or `__dict__`, "
            f"which is not replicated: write self.{rebound} = ..."
        )
