"""Checks values against what their annotations say in `Annotated`.

The limits of `msgspec.Meta`, annotated-types and pydantic's `Field` have the same attribute names,
so one set of rules serves them all. Metadata that none of them defines are ignored.
"""

from __future__ import annotations

import math
import operator
import re
import types
import typing
from collections import abc
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Annotated, Any, Final, TypeAlias, get_args, get_origin

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values import models
from pyraft_fast.machines._values.records import COLLECTIONS, MAPPINGS, underlying

Check: TypeAlias = Callable[[Any], Any]  # returns the value, or raises ValidationError
LIBRARIES: Final = ("msgspec", "annotated_types", "pydantic")


def _is_multiple(value: Any, step: Any) -> bool:
    if isinstance(value, float) or isinstance(step, float):  # 0.3 is a multiple of 0.1
        times = float(value) / float(step)
        return math.isfinite(times) and math.isclose(times, round(times))
    return not value % step


def _matches(value: Any, pattern: Any) -> bool:
    try:
        return re.search(pattern, value) is not None
    except re.error:  # only pydantic's own engine knows it
        return True


RULES: Final[dict[str, tuple[Callable[[Any, Any], Any], str]]] = {
    "gt": (operator.gt, "a value > {}"),
    "ge": (operator.ge, "a value >= {}"),
    "lt": (operator.lt, "a value < {}"),
    "le": (operator.le, "a value <= {}"),
    "multiple_of": (_is_multiple, "a multiple of {}"),
    "min_length": (lambda value, limit: len(value) >= limit, "a length >= {}"),
    "max_length": (lambda value, limit: len(value) <= limit, "a length <= {}"),
    "pattern": (_matches, "a match of {!r}"),
    "tz": (lambda value, tz: (value.tzinfo is not None) == bool(tz), "a time with tz={}"),
}


def check_of(
    hint: Any, metadata: Iterable[Any], is_argument: bool, default: Any = UNSET
) -> Check | None:
    """The check of a value as a whole, or None if it has no constraints. `default` always passes.

    For an argument it also runs pydantic's validators, which may return another value. Stored
    values are held to limits alone, since a validator need not accept its own result.
    """
    known, checks = list(_flattened(metadata)), []
    if is_argument and has_validator(known):
        checks.append(_validator(hint, [meta for meta in known if _library(meta) != "msgspec"]))
        known = [meta for meta in known if _library(meta) == "msgspec"]
    for note in known:
        for name, (holds, wanted) in RULES.items():
            limit = getattr(note, name, None)
            if limit is not None:
                checks.append(partial(_limit, holds, limit, wanted.format(limit)))
        if type(note).__name__ == "Predicate":
            wanted = f"a value that {getattr(note.func, '__name__', 'its predicate')} accepts"
            checks.append(partial(_limit, lambda value, test: test(value), note.func, wanted))
    return partial(_all, checks, default) if checks else None


def has_validator(metadata: Iterable[Any]) -> bool:
    """Whether only pydantic can check an argument with these metadata."""
    return any(map(models.is_pydantic, _flattened(metadata)))


def union_check(hints: list[Any], checks: Iterable[list[Check]]) -> Check | None:
    """The check of a union, given those of each alternative."""
    members = [*zip(map(_classes, hints), checks, strict=True)]
    return partial(_union, members) if any(checks for _, checks in members) else None


def attrs_check(cls: Any) -> Check | None:
    """The validators of an attrs class, if it has any."""
    fields = [field for field in getattr(cls, "__attrs_attrs__", ()) if field.validator]

    def check(value: Any) -> Any:
        try:
            for field in fields if isinstance(value, cls) else ():
                field.validator(value, field, getattr(value, field.name))
        except (TypeError, ValueError) as error:
            raise ValidationError(str(error.args[0] if error.args else error)) from None
        return value

    return check if fields else None


def annotate(hint: Any, metadata: Iterable[Any]) -> Any:
    """A type with this metadata."""
    parts = (hint, *metadata)
    return Annotated[parts]


def _library(one: Any) -> str:
    return type(one).__module__.partition(".")[0]


def _flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    for note in metadata:
        if type(note).__name__ == "FieldInfo" or hasattr(note, "from_annotation"):  # or a subclass
            yield from _flattened(note.metadata)
        elif _library(note) in LIBRARIES or hasattr(note, "__get_pydantic_core_schema__"):
            yield note


def is_converted(cls: Any, name: str, info: Any) -> bool:
    """Whether a field's value is a validator's result, which its limits need not hold for."""
    validators = cls.__pydantic_decorators__.field_validators.values()
    is_named = any({name, "*"} & {*validator.info.fields} for validator in validators)
    return is_named or any(type(note).__name__.endswith("Validator") for note in info.metadata)


def _validator(hint: Any, metadata: list[Any]) -> Check:
    """pydantic's check of the outermost type alone: the parts have checks of their own."""
    outer = get_origin(hint) or hint
    if outer in COLLECTIONS or outer in MAPPINGS:
        hint = outer
    elif models.is_record(outer):
        hint = Any
    return partial(models.called, models.adapter(annotate(hint, metadata)).validate_python)


def _classes(hint: Any) -> Any:
    """The classes by which `isinstance` recognizes one alternative of a union."""
    hint = underlying(hint)
    origin = get_origin(hint) or hint
    if origin is Annotated:
        return _classes(get_args(hint)[0])
    if origin in (typing.Union, types.UnionType):
        return tuple(map(_classes, get_args(hint)))
    if origin is typing.Literal:
        return tuple(map(type, get_args(hint)))
    if origin in MAPPINGS or (isinstance(origin, type) and issubclass(origin, dict)):
        return abc.Mapping
    if origin is float:
        return int, float
    origin = COLLECTIONS.get(origin) or models.standard_type(origin) or origin
    return origin if isinstance(origin, type) and origin is not Any else object


def _all(checks: list[Check], default: Any, value: Any) -> Any:
    for check in checks if default is UNSET or value != default else ():
        value = check(value)
    return value


def _limit(holds: Callable[[Any, Any], Any], limit: Any, wanted: str, value: Any) -> Any:
    if value is None or holds(value, limit):
        return value
    raise ValidationError(f"expected {wanted}")


def _union(members: list[tuple[Any, list[Check]]], value: Any) -> Any:
    """The class of the value itself comes first, so that a subclass gets its own check."""
    fitting = [member for member in members if isinstance(value, member[0])]
    if len(fitting) > 1:
        fitting.sort(key=lambda one: one[0] is not type(value))
    return _all(fitting[0][1], UNSET, value) if fitting else value
