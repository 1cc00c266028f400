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
from collections import abc, deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Annotated, Any, Final, TypeAlias, get_args, get_origin

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values import models, records
from pyraft_fast.machines._values.codecs import COLLECTIONS, MAPPINGS, underlying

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


def check_of(hint: Any, is_argument: bool) -> Check | None:
    """The check for an annotation, or None if it has no constraints.

    For an argument it also runs pydantic's validators, which may return another value. Stored
    values are held to limits alone, since a validator need not accept its own result.
    """
    return _Builder(is_argument).build(hint)


def annotate(hint: Any, metadata: Iterable[Any]) -> Any:
    """A type with this metadata."""
    parts = (hint, *metadata)
    return Annotated[parts]


class _Builder:
    def __init__(self, is_argument: bool) -> None:
        self._is_argument = is_argument
        self._records: dict[Any, Check | None] = {}

    def build(self, hint: Any) -> Check | None:
        hint = underlying(hint)
        origin, args = get_origin(hint) or hint, get_args(hint)
        if origin is Annotated:
            return self._annotated(args[0], args[1:])
        if self._is_argument and models.standard_type(hint):
            return partial(models.called, models.adapter(hint).validate_python)
        if records.is_record(origin):
            return self._record(hint)
        is_row = origin is tuple and Ellipsis not in args
        is_union = origin in (typing.Union, types.UnionType)
        if not (is_union or origin in COLLECTIONS or origin in MAPPINGS):
            return None
        checks = [self.build(arg) for arg in args if arg is not Ellipsis]
        if not any(checks):
            return None
        filled = [check or _unchanged for check in checks]
        if is_union:
            return partial(_union, [*zip(map(_classes, args), filled, strict=True)])
        if origin in MAPPINGS:
            return partial(_mapping, *[*filled, _unchanged][:2])
        return partial(_row, filled) if is_row else partial(_items, filled[0])

    def _annotated(self, hint: Any, metadata: Iterable[Any]) -> Check | None:
        known = list(_flattened(metadata))
        checks = [self.build(hint)]
        if self._is_argument and any(map(models.is_pydantic, known)):
            checks.append(
                _validator(hint, [limit for limit in known if _library(limit) != "msgspec"])
            )
            known = [meta for meta in known if _library(meta) == "msgspec"]
        for note in known:
            for name, (holds, wanted) in RULES.items():
                limit = getattr(note, name, None)
                if limit is not None:
                    checks.append(partial(_limit, holds, limit, wanted.format(limit)))
            if type(note).__name__ == "Predicate":
                wanted = f"a value that {getattr(note.func, '__name__', 'its predicate')} accepts"
                checks.append(partial(_limit, lambda value, test: test(value), note.func, wanted))
        found = [check for check in checks if check is not None]
        return partial(_all, found) if len(found) > 1 else next(iter(found), None)

    def _record(self, hint: Any) -> Check | None:
        cls = get_origin(hint) or hint
        if self._is_argument and models.is_validated(cls):
            return None  # it validates itself
        if hint in self._records:
            return self._records[hint]
        fields: list[tuple[str, Check, Any]] = []
        self._records[hint] = partial(_fields, fields)  # first, since a field may have this type
        infos, hints = models.fields_of(cls), records.hints_of(hint)
        for name, inner in hints.items():
            info = infos.get(name)
            if info is None:
                check, default = self.build(inner), UNSET
            else:  # pydantic does not check a default
                limits = () if _has_validator(cls, name, info) else info.metadata
                check, default = self._annotated(info.annotation, limits), info.default
            if check is not None:
                fields.append((name, check, default))
        if not fields:
            self._records[hint] = None
        return self._records[hint]


def _library(one: Any) -> str:
    return type(one).__module__.partition(".")[0]


def _flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    for note in metadata:
        if type(note).__name__ == "FieldInfo" or hasattr(note, "from_annotation"):  # or a subclass
            yield from _flattened(note.metadata)
        elif _library(note) in LIBRARIES or hasattr(note, "__get_pydantic_core_schema__"):
            yield note


def _has_validator(cls: Any, name: str, info: Any) -> bool:
    """Whether a field's value is a validator's result, which its limits need not hold for."""
    validators = cls.__pydantic_decorators__.field_validators.values()
    is_named = any({name, "*"} & {*validator.info.fields} for validator in validators)
    return is_named or any(type(note).__name__.endswith("Validator") for note in info.metadata)


def _validator(hint: Any, metadata: list[Any]) -> Check:
    """pydantic's check of the outermost type alone: the parts have checks of their own."""
    outer = get_origin(hint) or hint
    if outer in COLLECTIONS or outer in MAPPINGS:
        hint = outer
    elif records.is_record(outer):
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


def _unchanged(value: Any) -> Any:
    return value


def _all(checks: list[Check], value: Any) -> Any:
    for check in checks:
        value = check(value)
    return value


def _limit(holds: Callable[[Any, Any], Any], limit: Any, wanted: str, value: Any) -> Any:
    if value is None or holds(value, limit):
        return value
    raise ValidationError(f"expected {wanted}")


def _union(members: list[tuple[Any, Check]], value: Any) -> Any:
    """The class of the value itself comes first, so that a subclass gets its own check."""
    fitting = [member for member in members if isinstance(value, member[0])]
    if len(fitting) > 1:
        fitting.sort(key=lambda one: one[0] is not type(value))
    return fitting[0][1](value) if fitting else value


def _items(check: Check, value: Any) -> Any:
    items = [*map(check, value)]
    if all(map(operator.is_, items, value)):
        return value
    return deque(items, value.maxlen) if isinstance(value, deque) else type(value)(items)


def _row(checks: list[Check], value: Any) -> Any:
    items = tuple(check(item) for check, item in zip(checks, value, strict=True))
    return value if all(map(operator.is_, items, value)) else items


def _mapping(keys: Check, values: Check, value: Any) -> Any:
    items = {keys(key): values(item) for key, item in value.items()}
    is_same = all(map(operator.is_, [*items, *items.values()], [*value, *value.values()]))
    return value if is_same else items


def _fields(fields: list[tuple[str, Check, Any]], value: Any) -> Any:
    for name, check, default in fields:
        old = value.get(name, UNSET) if isinstance(value, dict) else getattr(value, name, UNSET)
        if old is UNSET or old == default:
            continue
        try:
            new = check(old)
        except ValidationError as error:
            raise ValidationError(f"{name}: {error}") from None
        if new is not old:
            value = records.replaced(value, name, new)
    return value
