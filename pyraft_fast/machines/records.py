"""Classes with named fields: dataclasses, attrs classes, structs, named tuples and typed dicts."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import dis
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple, TypeVar, get_args, get_origin, is_typeddict

import msgspec


class Slot(NamedTuple):
    """One field of a class."""

    name: str
    stored_name: str
    is_required: bool
    default: Callable[[], Any] | None = None


def is_record(cls: Any) -> bool:
    """Whether `cls` is one of these classes."""
    return isinstance(cls, type) and (
        dataclasses.is_dataclass(cls)
        or issubclass(cls, msgspec.Struct)
        or hasattr(cls, "__attrs_attrs__")
        or (issubclass(cls, tuple) and hasattr(cls, "_fields"))
        or is_typeddict(cls)
    )


def is_frozen(cls: Any) -> bool:
    """Whether fields cannot be assigned."""
    if issubclass(cls, msgspec.Struct):
        return bool(cls.__struct_config__.frozen)
    params = getattr(cls, "__dataclass_params__", None)
    return issubclass(cls, tuple) or bool(params and params.frozen)


def slots_of(cls: Any) -> Iterator[Slot]:
    """The fields in the order of their declaration."""
    one: Any
    if issubclass(cls, msgspec.Struct):
        for one in msgspec.structs.fields(cls):
            yield Slot(one.name, one.encode_name, one.required)
    elif issubclass(cls, tuple):
        defaults = getattr(cls, "_field_defaults", ())
        for name in getattr(cls, "_fields", ()):
            yield Slot(name, name, name not in defaults)
    elif is_typeddict(cls):
        for name in cls.__annotations__:
            yield Slot(name, name, name in cls.__required_keys__)
    elif hasattr(cls, "__attrs_attrs__"):
        for one in cls.__attrs_attrs__:
            default = getattr(one.default, "factory", partial(copy.copy, one.default))
            yield Slot(one.name, one.name, repr(one.default) == "NOTHING", default)
    else:
        for one in dataclasses.fields(cls):
            has_factory = one.default_factory is not dataclasses.MISSING
            default = one.default_factory if has_factory else partial(copy.copy, one.default)
            is_required = not has_factory and one.default is dataclasses.MISSING
            yield Slot(one.name, one.name, is_required, default)


def post_init_of(cls: Any) -> Any:
    """The hook that runs after `__init__`, or None."""
    return getattr(cls, "__post_init__", None) or getattr(cls, "__attrs_post_init__", None)


def rebuilder(cls: Any) -> Callable[[dict[str, Any]], Any]:
    """A function that makes an instance with exactly the given fields, as `copy` would."""
    hook = post_init_of(cls)
    if issubclass(cls, msgspec.Struct) and hook:
        return partial(_rebuild_struct, cls)
    if issubclass(cls, msgspec.Struct | tuple | dict):
        return lambda fields: cls(**fields)
    names = {slot.name for slot in slots_of(cls)}
    return partial(_rebuild, cls, hook if hook and _may_derive(cls, hook, names) else None)


def _may_derive(cls: Any, hook: Any, fields: set[str]) -> bool:
    """Whether a hook may set attributes that are not fields, by itself or through a method."""
    return not hasattr(hook, "__code__") or any(
        step.opname == "STORE_ATTR" or step.argval in ("setattr", "vars", *dir(cls))
        for step in dis.get_instructions(hook)
        if step.opcode in dis.hasname and step.argval not in fields
    )


def _rebuild(cls: Any, derive: Any, fields: dict[str, Any]) -> Any:
    made = object.__new__(cls)
    if derive is not None:
        # Attributes that are not fields are not stored. The hook derives them from a copy.
        for name, value in copy.deepcopy(fields).items():
            object.__setattr__(made, name, value)
        with contextlib.suppress(Exception):  # it checks new values, not stored ones
            derive(made)
    for name, value in fields.items():
        object.__setattr__(made, name, value)
    return made


def _rebuild_struct(cls: Any, fields: dict[str, Any]) -> Any:
    made = cls(**copy.deepcopy(fields))  # a struct cannot be made without its hook
    assign = msgspec.structs.force_setattr if is_frozen(cls) else setattr
    for name, value in fields.items():
        assign(made, name, value)
    return made


def bind(hint: Any, owner: Any, name: str) -> Any:
    """The type of attribute `name` in `owner`, with the type variables that `owner` fills in.

    With `class Prices(Store[Decimal])`, the `dict[str, T]` of Store becomes `dict[str, Decimal]`.
    """
    scopes = dict(_scopes(owner))
    for cls in (get_origin(owner) or owner).__mro__:
        if name in vars(cls).keys() | getattr(cls, "__annotations__", {}).keys():
            hint = _substitute(hint, scopes.get(cls, {}))
    return hint


def _scopes(owner: Any) -> Iterator[tuple[Any, dict[Any, Any]]]:
    cls = get_origin(owner) or owner
    scope = dict(zip(getattr(cls, "__parameters__", ()), get_args(owner), strict=False))
    yield cls, scope
    for base in vars(cls).get("__orig_bases__", getattr(cls, "__bases__", ())):
        if getattr(base, "__module__", "") != "typing":
            yield from _scopes(_substitute(base, scope))


def _substitute(hint: Any, scope: dict[Any, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return scope.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if scope and get_origin(hint) else ()
    return hint[tuple(scope.get(one, one) for one in variables)] if variables else hint
