"""Guards against records that would not come back from their fields alone.

Only fields are stored, and a forgotten annotation is easy to overlook:

    @dataclass
    class Order:
        item: str
        state = "new"      # no field, so `order.state = "paid"` would be lost

A setter or a struct's hook is a risk too, since it runs again at every load.
"""

import copy
import dataclasses
import inspect
from collections.abc import Callable, Container
from functools import partial
from typing import Any

import msgspec

from pyraft_fast.machines._values.records.class_behaviour import post_init_of
from pyraft_fast.machines._values.records.equality import is_same
from pyraft_fast.machines._values.records.record_fields import list_fields


def checks_of(cls: Any, rebuild: Any) -> tuple[Callable[[Any], None], ...]:
    """Return the checks to run on each instance before it is stored. Most classes need none.

    Raises ValueError for a mistake in the class itself. `rebuild` makes an instance from a dict of
    its fields, as loading does.
    """
    if issubclass(cls, dict):  # a TypedDict's values are plain dicts, without attributes or hooks
        return ()
    names = [field.name for field in list_fields(cls)]
    checks: list[Callable[[Any], None]] = []

    # A field may be a property or another descriptor. Those of `__slots__` change no value.
    declared = [inspect.getattr_static(cls, name, None) for name in names]
    has_setters = dataclasses.is_dataclass(cls) and any(
        hasattr(one, "__set__") and not inspect.ismemberdescriptor(one) for one in declared
    )
    if has_setters:
        checks.append(partial(_check_rebuilt, rebuild, names))

    if issubclass(cls, msgspec.Struct) and post_init_of(cls):
        checks.append(check_struct)
    if dataclasses.is_dataclass(cls):
        _refuse_shared(cls)
    if constants := _constants_of(cls):
        checks.append(partial(_check_constants, constants))
    return tuple(checks)


def _refuse_shared(cls: Any) -> None:
    """Refuse an empty container that lacks the annotation of a field, as in `guests = []`.

    All instances share that list, and it is not stored. `_check_constants` cannot catch
    `party.guests.append(...)`, since the instance and the class still have the same value.
    """
    for name, shared in vars(cls).items():
        is_empty = type(shared) in (list, dict, set) and not shared
        if is_empty and name[0].islower() and name not in cls.__dataclass_fields__:
            raise ValueError(
                f"all instances share {cls.__name__}.{name}, which is not stored: annotate it as "
                "a field, or with ClassVar"
            )


def run_converters(cls: Any, fields: dict[str, Any], given: Container[str]) -> None:
    """Apply the converters of an attrs class to the `given` fields of a Redis client's JSON.

    Some clients send raw values, and others converted ones. That makes no difference to a converter
    such as `str.lower`. For one that would change its own result, we raise ValidationError.
    """
    for field in cls.__attrs_attrs__:
        if not callable(field.converter) or field.name not in given:
            continue
        try:
            once = field.converter(copy.deepcopy(fields[field.name]))
            twice = field.converter(copy.deepcopy(once))
        except TypeError, AttributeError:  # it parses a text, which the field's codec has done
            continue
        if not is_same(once, twice):
            raise msgspec.ValidationError(
                f"the converter of {cls.__name__}.{field.name} changes its own result, so it "
                "cannot tell a converted value: take the fields as parameters"
            )
        fields[field.name] = once


def check_struct(value: Any) -> None:
    """Let a struct's hook refuse a value that is being stored. It runs on a copy.

    A struct, unlike a dataclass, cannot be made without running its hook. So a value that the hook
    refuses would make the constructor raise at every load. Loading then has to recover the struct
    from the error's traceback, so a new value is better refused.

    `RecordCodec.lift` passes other records with hooks too, which are ignored.
    """
    if isinstance(value, msgspec.Struct):
        type(value)(**copy.deepcopy(msgspec.structs.asdict(value)))


def _check_rebuilt(rebuild: Any, names: list[str], value: Any) -> None:
    """Raise TypeError if a setter would change its field, since setters run at every load."""
    fields = {name: getattr(value, name) for name in names}
    made = rebuild(dict(fields))
    for name, item in fields.items():
        # Unlike `!=`, `not in` accepts the very same object, even a NaN.
        if getattr(made, name) not in (item,):
            raise TypeError(f"the setter of {type(value).__name__}.{name} changes it at every load")


def _constants_of(cls: Any) -> tuple[str, ...]:
    """Return the class attributes of a dataclass that may have been meant as fields.

    `state = "new"` has no annotation, so it is a constant of the class, and is not stored. That is
    harmless until an instance assigns another value, which `_check_constants` refuses.
    """
    if not dataclasses.is_dataclass(cls) or post_init_of(cls):  # a hook may derive them
        return ()
    fields = {field.name for field in dataclasses.fields(cls)}
    return tuple(
        name
        for name in dir(cls)
        if name[0].islower()  # neither `_private` nor a `CONSTANT`
        and name not in fields
        and not callable(getattr(cls, name, cls))
        and not hasattr(getattr(cls, name), "__get__")  # such as a property
    )


def _check_constants(names: tuple[str, ...], value: Any) -> None:
    """Raise TypeError if an instance overrides one of these class attributes."""
    for name in names:
        if getattr(value, name) not in (getattr(type(value), name),):
            advice = "annotate it in a class with @dataclass"
            raise TypeError(f"{type(value).__name__}.{name} would not be stored: {advice}")
