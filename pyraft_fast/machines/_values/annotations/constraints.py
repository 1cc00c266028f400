"""Turns the metadata in `Annotated[int, Gt(0)]` into a function that checks values.

A *limit*, such as `gt=0`, only accepts or refuses a value. A *validator* of pydantic's may also
replace it. Arguments go through both. Values that a write stores are held to the limits alone,
since a validator need not accept its own result.

Each object in the metadata is called a *marker* here. Those that none of msgspec, annotated-types
and pydantic understands are ignored.
"""

import typing
from collections import abc
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Annotated, Any, Final, get_args, get_origin

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values.annotations.hints import COLLECTIONS, MAPPINGS, underlying
from pyraft_fast.machines._values.annotations.limits import RULES, Limit
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals, validation

type Check = Callable[[Any], Any]  # returns the value, or raises ValidationError
LIBRARIES: Final = ("msgspec", "annotated_types", "pydantic")


def check_of(
    hint: Any,
    metadata: Iterable[Any],
    is_argument: bool,
    default: Any = UNSET,
    regex_engine: str | None = None,
) -> Check | None:
    """Return the check for an annotation's metadata, or None if they constrain nothing.

    It covers the value as a whole, since its elements have checks of their own. `default` is that
    of a pydantic field. It always passes, since pydantic does not normally validate defaults
    either. `regex_engine` is None, unless pydantic is to judge the limits: then it names the engine
    for their patterns.
    """
    markers = list(_flattened(metadata))
    checks = []

    # pydantic takes over all markers but msgspec's, which it does not know.
    if is_argument and has_validator(markers):
        checks.append(
            _validator(hint, [marker for marker in markers if _library(marker) != "msgspec"])
        )
        markers = [marker for marker in markers if _library(marker) == "msgspec"]

    checks += [limit.check for limit in _limits(markers, regex_engine)]
    for marker in markers:
        if type(marker).__name__ == "Predicate":  # of annotated-types, which may not be installed
            checks.append(partial(_predicate, marker.func))
    return partial(_all, checks, default) if checks else None


def bounds_of(metadata: Iterable[Any]) -> dict[str, Any]:
    """The limits in an annotation's metadata, such as `{"ge": 1}`."""
    return {limit.name: limit.bound for limit in _limits(list(_flattened(metadata)), None)}


def _limits(markers: list[Any], regex_engine: str | None) -> list[Limit]:
    """Collect the limits in the markers. All three libraries use the same attribute names."""
    limits: list[Limit] = []
    of_pydantic: dict[str, Limit] = {}  # a later one replaces an earlier one of the same name
    for marker in markers:
        for name in RULES:
            bound = getattr(marker, name, None)
            if bound is None:
                continue
            if regex_engine is None or _library(marker) == "msgspec":
                limits.append(Limit(name, bound))
            else:
                of_pydantic[name] = Limit(name, bound, regex_engine)
    return [*limits, *of_pydantic.values()]


def converts(metadata: Iterable[Any]) -> bool:
    """Whether pydantic may change a value after it has checked the limits, as with `to_upper`."""
    for marker in _flattened(metadata):
        changes_case = getattr(marker, "to_upper", None) or getattr(marker, "to_lower", None)
        if changes_case or type(marker).__name__.endswith("Validator"):
            return True
    return False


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
        if not isinstance(value, cls):
            return value
        try:
            for field in fields:
                field.validator(value, field, getattr(value, field.name))
        except (TypeError, ValueError) as error:
            raise ValidationError(str(error.args[0] if error.args else error)) from None
        return value

    return check if fields else None


def annotate(hint: Any, metadata: Iterable[Any]) -> Any:
    """A type with this metadata."""
    arguments = (hint, *metadata)
    return Annotated[arguments]


def _library(marker: Any) -> str:
    return type(marker).__module__.partition(".")[0]


def _flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    """Yield the markers that we understand, including those inside a pydantic `Field(...)`."""
    for marker in metadata:
        # pydantic may not be installed, so we know its `FieldInfo` by name, and a subclass of that
        # by an inherited method.
        if type(marker).__name__ == "FieldInfo" or hasattr(marker, "from_annotation"):
            yield from _flattened(marker.metadata)
        elif _library(marker) in LIBRARIES or hasattr(marker, "__get_pydantic_core_schema__"):
            yield marker


def is_converted(cls: Any, name: str, info: Any) -> bool:
    """Whether a pydantic field has a validator, whose result need not meet the field's limits.

    The builder drops the limits on such a field as a whole, under legacy rules too. `converts` is a
    similar test for any annotation in a model, such as that of a list's elements. It sees only the
    metadata, and so no `@field_validator`. Where only `converts` holds, legacy rules still check
    the limits.
    """
    validators = pydantic_internals.decorators_of(cls).field_validators.values()
    is_named = any({name, "*"} & {*validator.info.fields} for validator in validators)
    return is_named or any(type(marker).__name__.endswith("Validator") for marker in info.metadata)


def _validator(hint: Any, metadata: list[Any]) -> Check:
    """pydantic's check of the outermost type alone: inner types have checks of their own."""
    # For a container or a record, pydantic gets no inner types, or their validators would run
    # a second time.
    outer = get_origin(hint) or hint
    if outer in COLLECTIONS or outer in MAPPINGS:
        hint = outer
    elif models.is_record(outer):
        hint = Any
    else:
        return partial(validation.parsed, models.adapter(annotate(hint, metadata)))
    return partial(
        validation.run_validator, models.adapter(annotate(hint, metadata)).validate_python
    )


def _classes(hint: Any) -> Any:
    """The classes by which `isinstance` recognizes one alternative of a union."""
    hint = underlying(hint)
    origin = get_origin(hint) or hint
    if origin is Annotated:
        return _classes(get_args(hint)[0])
    if origin is typing.Union:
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
    """Run the checks in order, each on the result of the one before."""
    if default is not UNSET and value == default:
        return value
    for check in checks:
        value = check(value)
    return value


def _predicate(accepts: Callable[[Any], Any], value: Any) -> Any:
    if value is None or accepts(value):
        return value
    name = getattr(accepts, "__name__", "its predicate")
    raise ValidationError(f"expected a value that {name} accepts")


def _union(members: list[tuple[Any, list[Check]]], value: Any) -> Any:
    """Run the checks of the alternative that a value belongs to.

    An exact match of the class comes first, so that in `Pet | Dog` a dog gets the checks of `Dog`.
    """
    for classes, checks in members:
        if classes is type(value):
            return _all(checks, UNSET, value)
    for classes, checks in members:
        if isinstance(value, classes):
            return _all(checks, UNSET, value)
    return value
