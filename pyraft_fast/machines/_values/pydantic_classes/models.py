"""Answers questions about pydantic's classes, mostly without importing pydantic.

It is an optional dependency, so we recognize its classes by their attributes and modules.

A *core schema* is pydantic's description of a type, as nested dicts. A *root* model is its
`RootModel`, whose input is a bare value and not a dict. An *extra* field is an undeclared one,
which a model with `extra="allow"` keeps. A field is *set* if it was passed or assigned, and has not
just taken its default.
"""

import dataclasses
import inspect
import sys
from collections.abc import Iterator
from datetime import date, datetime
from enum import Enum
from functools import lru_cache, partial
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values.pydantic_classes import pydantic_internals
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import (
    EXTRA,
    FIELDS_SET,
    PRIVATE,
    is_root,
)

# These classes only validate: their values have a standard type.
STANDARD_TYPES: Final = {
    "AwareDatetime": datetime, "NaiveDatetime": datetime, "PastDatetime": datetime,
    "FutureDatetime": datetime, "PastDate": date, "FutureDate": date, "EmailStr": str,
}  # fmt: skip
# The attributes in which a model keeps its extra fields, and the names of those that are set.
OTHER_CONTENTS: Final = (EXTRA, FIELDS_SET)
# The keys by which pydantic's core schema shows that a class customizes its output.
OUTPUT_KEYS: Final = (
    "serialization",
    "serialization_exclude",
    "serialization_exclude_if",
    "computed_fields",
)


def is_validated(cls: Any) -> bool:
    """Whether `cls` is a pydantic model or a pydantic dataclass."""
    return isinstance(cls, type) and pydantic_internals.has_validator(cls)


def is_model(cls: Any) -> bool:
    """Whether `cls` is a subclass of `BaseModel`."""
    return is_validated(cls) and hasattr(cls, "model_construct")


def is_base_model(cls: Any) -> bool:
    """Whether `cls` is `BaseModel` itself."""
    return is_model(cls) and is_pydantic(cls) and cls.__name__ == "BaseModel"


def is_record(cls: Any) -> bool:
    """Whether `cls` has named fields, whichever library declares them."""
    return isinstance(cls, type) and (
        dataclasses.is_dataclass(cls)
        or issubclass(cls, msgspec.Struct)
        or hasattr(cls, "__attrs_attrs__")
        or (issubclass(cls, tuple) and hasattr(cls, "_fields"))  # a named tuple
        or (issubclass(cls, dict) and hasattr(cls, "__required_keys__"))  # a TypedDict
        or is_model(cls)
    )


def is_custom(cls: Any) -> bool:
    """Whether `cls` is no model or enum, but supplies its own core schema, as `HttpUrl` does."""
    has_schema = isinstance(cls, type) and hasattr(cls, "__get_pydantic_core_schema__")
    return has_schema and not is_validated(cls) and not issubclass(cls, Enum)


def is_pydantic(thing: Any) -> bool:
    """Whether pydantic defines a class, or the class of an object."""
    cls = thing if isinstance(thing, type) else type(thing)
    return cls.__module__.partition(".")[0] in ("pydantic", "pydantic_core")


def standard_type(cls: Any) -> Any:
    """The standard type of the values of a class such as `AwareDatetime`, or None."""
    return STANDARD_TYPES.get(cls.__name__) if is_custom(cls) and is_pydantic(cls) else None


def adapter(hint: Any) -> Any:
    """pydantic's validator and serializer for any type. Raises TypeError."""
    try:
        import pydantic
    except ImportError:
        raise TypeError("pydantic is not installed") from None
    try:
        return pydantic.TypeAdapter(hint)
    except pydantic.PydanticUserError as error:
        raise TypeError(str(error).partition("\n")[0]) from None


def shared_adapter(hint: Any) -> Any:
    """Like `adapter`, but cached, since one for a large type takes a tenth of a second."""
    try:
        hash(hint)
    except TypeError:
        return adapter(hint)
    return _shared_adapter(hint, repr(hint))


@lru_cache(maxsize=256)
def _shared_adapter(hint: Any, spelling: str) -> Any:
    """`spelling` is part of the cache's key, since `int | str` equals `str | int`."""
    return adapter(hint)


def fields_of(cls: Any) -> dict[str, Any]:
    """pydantic's `FieldInfo` by field, or nothing for a class that pydantic does not validate.

    Raises NameError if a model's annotation names a class that is not defined.
    """
    if not is_model(cls):
        return pydantic_internals.dataclass_fields_of(cls)
    cls.model_rebuild()  # it may refer to a class that was defined after it
    return dict(cls.model_fields)


def aliases_of(cls: Any) -> dict[str, str]:
    """The keys under which pydantic reads the fields that have an alias."""
    if is_root(cls):
        return {}
    aliases = {}
    for name, info in fields_of(cls).items():
        # An alias may be an `AliasChoices`, of which we take the first plain name.
        choices = getattr(info.validation_alias, "choices", [info.validation_alias])
        for alias in choices:
            if isinstance(alias, str):
                aliases[name] = alias
                break
    return aliases


def missing() -> Any:
    """pydantic's marker for a field that was left out, or UNSET if its version has none."""
    return getattr(sys.modules.get("pydantic_core"), "MISSING", msgspec.UNSET)


def default_of(info: Any, fields: dict[str, Any]) -> Any:
    """A new default value for a field, which may depend on the `fields` before it."""
    return info.get_default(call_default_factory=True, validated_data=fields)


def without_enum(value: Any) -> Any:
    """Replace enum members with their values, as a model with `use_enum_values` does."""
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(map(without_enum, value))
    if type(value) is dict:
        return dict(map(without_enum, value.items()))
    return value.value if isinstance(value, Enum) else value


def has_only_fields(cls: Any) -> bool:
    """Whether a model is complete once its fields are set, with nothing to add or convert."""
    config = cls.model_config
    is_special = config.get("extra") == "allow" or config.get("use_enum_values")
    # pydantic gives a model with private attributes a hook, so the second test covers those too.
    return not (is_special or pydantic_internals.has_post_init(cls))


def has_serializers(cls: Any) -> bool:
    """Whether a model has methods that write it or its fields."""
    decorators = pydantic_internals.decorators_of(cls)
    return bool(decorators.field_serializers or decorators.model_serializers)


def has_own_output(cls: Any) -> bool:
    """Whether pydantic writes something other than the plain fields for a class."""
    return _has_own_output(cls)


@lru_cache(maxsize=1024)
def _has_own_output(cls: Any) -> bool:
    nodes = schema_nodes(pydantic_internals.core_schema_of(cls)) if is_validated(cls) else ()
    return any(node.get(key) for node in nodes for key in OUTPUT_KEYS)


def schema_nodes(schema: Any) -> Iterator[dict[Any, Any]]:
    """All dicts in a core schema, each once."""
    pending = [schema]
    seen: set[int] = set()
    for node in pending:
        if id(node) in seen:
            continue
        seen.add(id(node))
        if isinstance(node, dict):
            yield node
            pending += node.values()
        elif isinstance(node, list | tuple):
            pending += node


def output_of(value: Any) -> Any:
    """A model as pydantic writes it: with computed fields, without excluded ones and secrets."""
    write = partial(
        pydantic_internals.serializer_of(value).to_python, value, by_alias=False, warnings=False
    )
    try:
        return write(mode="json")
    except ValueError:  # JSON has no binary data
        return write(fallback=str)


def is_default(info: Any, value: Any) -> bool:
    """Whether a field or private attribute certainly has its default."""
    # Only these factories are called, since the program's own may give another value each time. `is
    # True` guards against an `==` that returns no bool, as that of a numpy array.
    if info.default_factory in (list, dict, set):
        return (value == info.default_factory()) is True
    return (value == info.default) is True


def is_initial(cls: Any, name: str, value: Any) -> bool:
    """Whether a model's private attribute certainly has its declared default."""
    declared = pydantic_internals.private_attributes_of(cls).get(name)
    return declared is not None and is_default(declared, value)


def private_of(model: Any) -> dict[str, Any]:
    """The private attributes of a model."""
    return getattr(model, PRIVATE, None) or {}


def has_own_hook(cls: Any) -> bool:
    """Whether a program has written a model's `model_post_init`. pydantic adds and wraps some."""
    hook = inspect.unwrap(cls.model_post_init)
    # pydantic 2.10 does not mark its wrapper, so `unwrap` stops there.
    while getattr(hook, "__name__", "") == "wrapped_model_post_init":
        hook = inspect.getclosurevars(hook).nonlocals["original_model_post_init"]
    return bool(hook.__module__.partition(".")[0] != "pydantic")
