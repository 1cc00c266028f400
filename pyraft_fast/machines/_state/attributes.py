"""Keeps commands from holding state in a machine's ordinary attributes, which are not replicated.

A write runs on one node. If `self.issued += 1` changed only that node's Python object, the count
would be lost with the next leader. So there are three rules:

- A class attribute without an annotation, like `issued = 0`, is a field if its value is immutable
  and can be stored. A stored value always wins over the one in the class.
- A write may set no other attribute. A private one that a read sets lasts only for that command, as
  do the caches of the machine's methods.
- `Shop.orders = {}` and `vars(self).update(...)` bypass our descriptors. We notice that after the
  command, put the fields back, and fail the command.
"""

import functools
import inspect
from collections.abc import Hashable
from enum import Enum
from types import FunctionType
from typing import Any, Final

from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._state.fields import Field
from pyraft_fast.machines._state.owner import StateOwner
from pyraft_fast.machines._state.store_view import GONE
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.value_type import ValueType

PLAIN_TYPES: Final = (int, float, str, bool, type(None))  # for a field that begins as None
MISSING: Final = sentinel("MISSING")


class ImplicitField:
    """The descriptor for a field without an annotation. A value in the instance hides it."""

    def __init__(self, name: str, default: Any, form: ValueType) -> None:
        self.name = name
        self.default = default
        self.form = form

    def __get__(self, machine: StateOwner, machine_class: Any) -> Any:
        # `machine` is None for a look at the class, and has no `_work` until a node connects it.
        transaction: MachineTransaction | None = getattr(machine, "_work", None)
        if transaction is None or not transaction.is_open:
            return self.default
        value = machine._fields.fetch(self.name)
        return self.default if value is GONE else value  # GONE: no write has assigned it

    def fits(self, value: Any) -> bool:
        """Whether a value has the field's type. An int also fits a float."""
        if self.default is None:
            return type(value) in PLAIN_TYPES
        return type(value) is self.form.kind or (type(value), self.form.kind) == (int, float)


def implicit_fields(machine_class: type, taken: set[str]) -> dict[str, ImplicitField]:
    """The class attributes that can be stored, except those with a name in `taken`."""
    fields = {}
    for name in dir(machine_class):
        if name in taken or name.startswith("__"):
            continue
        default = inspect.getattr_static(machine_class, name)
        if isinstance(default, ImplicitField):
            default = default.default
        form = _type_of(name, default)
        if form is not None:
            fields[name] = ImplicitField(name, default, form)
    return fields


def _type_of(name: str, default: object) -> ValueType | None:
    """The type of a field that begins with this value, or None if it cannot be one."""
    if default is None:
        return ValueType(int | float | str | bool | None, name)
    is_compared_by_identity = type(default).__eq__ is object.__eq__  # a method, logger or lock
    if is_compared_by_identity and not isinstance(default, Enum):
        return None
    # A descriptor is no data. A mutable value could be changed in place, in the class itself.
    if hasattr(type(default), "__get__") or not isinstance(default, Hashable):
        return None
    try:
        form = ValueType(type(default), name)
    except ConfigError:
        return None
    # A bare frozendict holds `Any`, and so is not known to be frozen.
    return form if form.is_frozen or type(default) is frozendict else None


def assign_attribute(machine: StateOwner, name: str, value: Any) -> None:
    """Set an attribute that the class has, but does not annotate. Raises CommandError."""
    attributes, declared = vars(machine), inspect.getattr_static(type(machine), name, None)
    transaction = attributes.get("_work")
    # Outside a command, or for a descriptor such as a property, Python's usual rules apply.
    if transaction is None or not transaction.is_open or hasattr(declared, "__set__"):
        object.__setattr__(machine, name, value)
        return

    # An instance attribute, as from `__init__`, hides the field, so nobody would see a stored
    # value.
    is_field = (
        isinstance(declared, ImplicitField) and name not in attributes and declared.fits(value)
    )
    is_private = name.startswith("_")
    if isinstance(declared, functools.cached_property):
        is_refused = False  # this only fills a cache
    elif not transaction.is_write:
        is_refused = not is_private and transaction.refuses_mistakes()
        if is_refused and is_field:
            raise transaction.refuse(f"{machine.machine_name}.{name}")
    elif is_field:
        machine._fields.assign(name, value)
        return
    else:
        is_refused = not is_private or transaction.refuses_mistakes()

    if is_refused:
        raise CommandError(_not_replicated(machine, name, value))
    assign_for_command(machine, name, value, transaction.resets)


def assign_for_command(machine: StateOwner, name: str, value: Any, resets: dict[Any, Any]) -> None:
    """Set an ordinary attribute, and add a function that restores it to `resets`.

    The transaction calls all `resets` before each command, and never removes one.
    """
    attributes, key = vars(machine), (id(machine), name)
    if key not in resets:
        resets[key] = functools.partial(_restore, attributes, name, attributes.get(name, MISSING))
    attributes[name] = value


def _not_replicated(machine: StateOwner, name: str, value: Any) -> str:
    sets = f"{machine._work.command} sets {type(machine).__name__}.{name}"
    if name in machine._shape.indexes:
        return f"{sets}, which is an index and follows its table: change the table instead"
    advice = f"annotate it in the class, as in {name}: {type(value).__name__}"
    if name.startswith("_"):
        advice += "; for a cache, use functools.cached_property"
    return f"{sets}, which is not replicated: {advice}"


def _restore(attributes: dict[str, Any], name: str, value: Any) -> None:
    if value is MISSING:
        attributes.pop(name, None)
    else:
        attributes[name] = value


def reset_caches(machine: StateOwner) -> None:
    """Have the caches of a machine's properties and methods emptied before each command."""
    attributes, resets = vars(machine), machine._work.resets
    for cls in type(machine).__mro__:
        for name, value in vars(cls).items():
            # Unwrap a property (`fget`), or a `@read` or `@write` (`method`).
            function = getattr(value, "fget", None) or getattr(value, "method", None) or value
            if isinstance(value, functools.cached_property):
                resets[id(machine), name] = functools.partial(attributes.pop, name, None)
            # A cache may sit beneath any number of other decorators.
            while isinstance(function, FunctionType | functools._lru_cache_wrapper):
                if isinstance(function, functools._lru_cache_wrapper):
                    resets[function] = function.cache_clear
                function = getattr(function, "__wrapped__", None)


def bindings_of(machine: StateOwner) -> list[tuple[Any, Any, str, Any]]:
    """Record the object to which each field's name is bound, for `refuse_rebound`.

    A binding is (owner, its namespace, name, object). The owner is the machine or its class, and
    the object is MISSING where that owner must not have the name.
    """
    machine_class = type(machine)
    names = [name for name, value in vars(machine_class).items() if type(value) is Field]
    names += [name for name, value in vars(machine).items() if isinstance(value, StoredDict)]
    return [
        (owner, vars(owner), name, vars(owner).get(name, MISSING))
        for owner in (machine, machine_class)
        for name in names
    ]


def implicit_bindings_of(machine: StateOwner) -> list[list[Any]]:
    """Like `bindings_of`, for the fields without an annotation.

    A program may set those in the class between commands, as it would any constant. So the runner
    updates each binding's object before a write. An instance attribute may hide such a field.
    """
    kind = type(machine)
    return [[kind, vars(kind), name, MISSING] for name in machine._shape.implicit]


def refuse_rebound(bindings: list[Any], command: str) -> None:
    """Restore the `bindings_of` a machine, and raise CommandError if any had changed.

    Otherwise later writes would change objects that are not stored.
    """
    rebound = advice = ""
    for owner, namespace, name, value in reversed(bindings):
        if namespace.get(name, MISSING) is value:
            continue
        rebound = name
        if not isinstance(owner, type):
            _restore(namespace, name, value)
        elif value is MISSING:
            delattr(owner, name)
        else:
            setattr(owner, name, value)
        is_annotated = type(value) is not ImplicitField
        advice = "" if is_annotated else ", or annotate it with ClassVar if it is no state"

    if rebound:
        raise CommandError(
            f"{command} was undone, because {rebound} was set through the class or `__dict__`, "
            f"which is not replicated: write self.{rebound} = ...{advice}"
        )
