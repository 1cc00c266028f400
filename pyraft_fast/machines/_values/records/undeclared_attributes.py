"""Finds the attributes of an instance that are not stored, because they are no fields.

After `order.note = "urgent"`, the note is lost if `Order` does not declare it. `differences`
compares these attributes before and after a round trip, so that `losses` can refuse the value. We
leave out those whose loss is harmless, such as the result of a `cached_property`.
"""

import inspect
from annotationlib import Format, get_annotations
from enum import Enum
from functools import lru_cache
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals
from pyraft_fast.machines._values.records import record_fields
from pyraft_fast.machines._values.records.withheld import Withheld

NOT_IN_CLASS: Final = sentinel("NOT_IN_CLASS")
# The prefixes of the attributes that Python, pydantic, attrs and SQLAlchemy keep for their own use.
BOOKKEEPING: Final = (
    "__dict__",
    "__weakref__",
    "__orig_class__",
    pydantic_internals.PREFIX,
    "_attrs_",
    "_sa_",
)


def undeclared_attributes(value: Any) -> dict[str, Any]:
    """An instance's attributes besides its fields, its caches and the constants of its class."""
    cls: Any = type(value)
    fields = record_fields.attribute_fields(cls) or ()
    found = {name: getattr(value, name) for name in _other_slots(cls) if hasattr(value, name)}

    for name, item in getattr(value, "__dict__", {}).items():
        if name in fields or name.startswith(BOOKKEEPING):
            continue
        shared = inspect.getattr_static(cls, name, NOT_IN_CLASS)
        # A descriptor such as `cached_property` can compute the value again. A method has `__get__`
        # too, but an attribute that hides one is no cache.
        is_cached = hasattr(shared, "__get__") and not inspect.isfunction(shared)
        if not is_cached and shared is not item:
            found[name] = item

    if models.is_model(cls):
        found.update(models.private_of(value))
    return {name: item for name, item in found.items() if type(item) is not Withheld}


def withhold_attributes(record: Any, error: Exception) -> None:
    """Make all that a hook may have been about to set unusable, since it has raised `error`."""
    cls: Any = type(record)
    names = {*undeclared_attributes(record)}
    if models.is_model(cls):
        names.update(pydantic_internals.private_attributes_of(cls))
    elif hasattr(record, "__dict__"):
        names.update(_class_defaults(cls))

    private = getattr(record, pydantic_internals.PRIVATE, None)
    for name in names:
        withheld = Withheld(
            f"{cls.__name__}.{name} is unknown, because the post-init hook raised {error!r:.200} "
            "for a stored record: compute it in a property, or move that check into the command"
        )
        if private is not None and name not in vars(record):
            private[name] = withheld
        elif name in _other_slots(cls):
            object.__setattr__(record, name, withheld)
        else:
            vars(record)[name] = withheld


@lru_cache(maxsize=1024)
def _class_defaults(cls: Any) -> list[str]:
    """Return the class attributes like `total = 0`, which a hook may be meant to override."""
    others = {*(record_fields.attribute_fields(cls) or ())}
    for base in cls.__mro__:
        hints = get_annotations(base, format=Format.STRING)
        others.update(name for name, hint in hints.items() if "ClassVar" in hint)
    return [
        name
        for name, item in inspect.getmembers_static(cls)
        if not (name in others or name.isupper() or name.startswith(("__", *BOOKKEEPING)))
        and not (callable(item) or hasattr(item, "__get__"))
    ]


def has_changed_attributes(value: Any) -> bool:
    """Whether an instance has undeclared attributes that loading may not give back."""
    found = undeclared_attributes(value)
    cls: Any = type(value)
    if not models.is_model(cls) or models.has_own_hook(cls):
        return bool(found)
    names = found.keys() | pydantic_internals.private_attributes_of(cls).keys()
    return not all(models.is_initial(cls, name, found.get(name, NOT_IN_CLASS)) for name in names)


def hides_attributes(cls: Any, has_fields_in_dict: bool) -> bool:
    """Whether an instance can have undeclared attributes that the length of its dict conceals."""
    if issubclass(cls, dict | Enum):
        return False
    if models.is_model(cls):
        return bool(pydantic_internals.private_attributes_of(cls))
    is_struct = issubclass(cls, msgspec.Struct)
    has_dict = cls.__struct_config__.dict if is_struct else bool(cls.__dictoffset__)
    return (has_dict and not has_fields_in_dict) or bool(_other_slots(cls))


@lru_cache(maxsize=4096)
def _other_slots(cls: Any) -> list[str]:
    """Return the names in a class's `__slots__` that are not fields."""
    if hasattr(cls, "__attrs_attrs__"):  # attrs uses such slots for cached properties
        return []
    fields = record_fields.attribute_fields(cls) or ()
    return [
        name
        for base in cls.__mro__
        for name, member in vars(base).items()
        if inspect.ismemberdescriptor(member)
        and name not in fields
        and not name.startswith(BOOKKEEPING)
    ]
