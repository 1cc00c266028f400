"""Tells how a record class behaves, apart from its fields: its hook, its output and its layout.

Dataclasses, attrs, msgspec and pydantic each record these facts in their own way. A class's codec
asks for them here, so that it need not know the libraries.
"""

import dataclasses
import inspect
from collections.abc import Iterator
from typing import Any, get_type_hints

import msgspec

from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import (
    config_of,
    plain_config_of,
)
from pyraft_fast.machines._values.records.record_fields import list_fields


def is_frozen(cls: Any) -> bool:
    """Whether fields are known to refuse assignment. Any attrs class counts as mutable."""
    if issubclass(cls, msgspec.Struct):
        return bool(cls.__struct_config__.frozen)
    if models.is_model(cls):
        return bool(cls.model_config.get("frozen"))
    params = getattr(cls, "__dataclass_params__", None)
    return issubclass(cls, tuple) or bool(params and params.frozen)


def caches_hash(cls: Any) -> bool:
    """Whether an attrs class has `cache_hash`."""
    properties = getattr(cls, "__attrs_props__", None)
    return properties is not None and properties.hashability.name == "HASHABLE_CACHED"


def has_custom_output(cls: Any) -> bool:
    """Whether a class customizes its output, so that Redis clients must not get its raw fields."""
    # msgspec leaves out the private fields of an attrs class when it writes one.
    is_private = any(field.name[0] == "_" for field in getattr(cls, "__attrs_attrs__", ()))
    config = getattr(cls, "__struct_config__", None)
    return is_private or bool(config and config.omit_defaults) or models.has_own_output(cls)


def ignores_extras(cls: Any) -> bool:
    """Whether a class asks for undeclared keys to be left out, as pydantic's do by default."""
    config = config_of(cls) if models.is_model(cls) else plain_config_of(cls)
    default = "ignore" if models.is_validated(cls) else "forbid"
    return (config.get("extra") or default) == "ignore"


def are_namesakes(one: type, other: type) -> bool:
    """Whether two classes have one name, apart from the arguments in pydantic's `Page[int]`."""
    return one.__name__.partition("[")[0] == other.__name__.partition("[")[0]


def has_hook(cls: Any) -> bool:
    """Whether each load of a record runs a hook that the program has written."""
    if models.is_model(cls):
        return models.has_own_hook(cls)
    return post_init_of(cls) is not None and not takes_init_vars(cls)


def post_init_of(cls: Any) -> Any:
    """The hook that runs after `__init__`, or None."""
    return getattr(cls, "__post_init__", None) or getattr(cls, "__attrs_post_init__", None)


def takes_init_vars(cls: Any) -> bool:
    """Whether a dataclass's hook needs arguments. Those are not stored, so no load can run it."""
    hook = post_init_of(cls)
    if hook is None or not dataclasses.is_dataclass(cls):
        return False
    try:
        signature_of(hook).bind(None)
    except TypeError:
        return True
    return False


def is_init_var(cls: Any, name: Any) -> bool:
    """Whether a key that is no field is an argument of a dataclass's hook."""
    return takes_init_vars(cls) and name in cls.__dataclass_fields__


def init_vars_in(cls: Any, data: dict[str, Any]) -> Iterator[Any]:
    """Yield a dataclass's `InitVar` values from a Redis client's JSON. Raises ValidationError."""
    for name, hint in get_type_hints(cls).items():
        if not (isinstance(hint, dataclasses.InitVar) or hint is dataclasses.InitVar):
            continue
        default = cls.__dataclass_fields__[name].default
        if name in data:
            declared = hint.type if isinstance(hint, dataclasses.InitVar) else Any
            yield msgspec.convert(data[name], declared, strict=False)
        elif default is dataclasses.MISSING:
            raise msgspec.ValidationError(f"Object missing required field `{name}`")
        else:
            yield default


def has_fields_in_dict(cls: Any) -> bool:
    """Whether a dataclass's fields are simply the entries of an instance's `__dict__`.

    Codecs then read and fill that dict directly, which is faster. Any code that could take part in
    creating an instance, or in accessing its fields, rules that out.
    """
    # `__dictoffset__` is 0 if the instances have no `__dict__`.
    if not dataclasses.is_dataclass(cls) or not isinstance(cls, type) or not cls.__dictoffset__:
        return False
    if inspect.isabstract(cls):
        return False

    # A class with its own `__new__` or `__getattribute__` takes part. This test also rules out
    # built-in bases such as `list`, which all define one of the two. Only `object` is skipped.
    for base in cls.__mro__[:-1]:
        if vars(base).keys() & {"__new__", "__getattribute__"}:
            return False
        # The class has replaced Python's own `__dict__`, as with a property.
        if "__dict__" in vars(base) and not inspect.isgetsetdescriptor(vars(base)["__dict__"]):
            return False

    declared = [inspect.getattr_static(cls, field.name, None) for field in list_fields(cls)]
    return not any(map(inspect.isdatadescriptor, declared))
