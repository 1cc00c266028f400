"""Hypothesis strategies that generate the arguments of commands from their annotations.

With arbitrary strings, `ship(id)` would hardly ever name an order that `add(id)` has made. So each
type has only a few values here, and commands meet on the same keys. Containers and records
(dataclasses, pydantic models and the like) are built from those. Only types that we do not know are
left to hypothesis' own `from_type`.
"""

import datetime as dt
from collections.abc import Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    Union,
    get_args,
    get_origin,
)
from uuid import UUID

import msgspec
from hypothesis import strategies as st

from pyraft_fast.machines._values.annotations.constraints import annotate, bounds_of, check_of
from pyraft_fast.machines._values.annotations.hints import underlying
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records.record_fields import hints_of, list_fields
from pyraft_fast.testing._steps import keywords_of

type Strategy = st.SearchStrategy[Any]
type Overrides = Mapping[Any, Strategy]  # by type, or by a parameter's or field's name
DAY: Final = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
SIZE_MAX: Final = 3  # elements per container

# Candidates for types that pydantic parses from text. Each type gets those that it accepts.
TEXTS: Final = ("a", "a@example.com", "b@example.com", "https://example.com/", "192.0.2.1")


def _of(*some: Any) -> Strategy:
    return st.sampled_from(some)


# Failures shrink towards the first values. Repeated values are drawn more often.
PLAIN: Final[dict[Any, Strategy]] = {
    str: _of(*"aaaaaabbbc", "", "\N{SNOWMAN} d"),
    int: _of(0, 1, 2, 3, 10, -1, 1000, 2**40),
    float: _of(0.0, 1.0, 0.5, 60.0, -1.0, 1e9),
    bool: _of(False, True),
    bytes: _of(b"a", b"", b"\xff\x00"),
    None: st.none(),
    type(None): st.none(),
    dt.datetime: _of(DAY, DAY + dt.timedelta(minutes=1), DAY + dt.timedelta(days=400)),
    dt.date: _of(DAY.date(), DAY.date() + dt.timedelta(days=59)),
    dt.time: _of(dt.time(0), dt.time(12, 30)),
    dt.timedelta: _of(dt.timedelta(seconds=1), dt.timedelta(0), dt.timedelta(days=1)),
    Decimal: _of(Decimal(0), Decimal("1.10"), Decimal(-1)),
    UUID: _of(UUID(int=1), UUID(int=2)),
}
PLAIN[Any] = st.one_of(PLAIN[str], PLAIN[int], st.none())


def values_of(kind: Any, overrides: Overrides = PLAIN) -> Strategy:
    """Return a strategy for the type `kind`. The `overrides` take precedence at any depth."""
    origin = get_origin(kind)
    parts = get_args(kind)
    with suppress(TypeError):  # the metadata of an annotation need not be hashable
        if kind in overrides or kind in PLAIN:
            return overrides[kind] if kind in overrides else PLAIN[kind]

    if origin is Annotated:
        return _constrained(parts[0], parts[1:], overrides)
    if origin is Literal:
        return st.sampled_from(parts)
    if origin is Union:
        return st.one_of(*(values_of(part, overrides) for part in parts))

    if isinstance(origin or kind, type) and issubclass(origin or kind, (list, set, frozenset)):
        items = values_of(parts[0] if parts else Any, overrides)
        return st.lists(items, max_size=SIZE_MAX).map(origin or kind)
    if origin is tuple and Ellipsis not in parts:
        return st.tuples(*(values_of(part, overrides) for part in parts))
    if (origin or kind) is tuple:
        return st.lists(values_of(parts[0] if parts else Any, overrides), max_size=SIZE_MAX).map(
            tuple
        )
    if (origin or kind) in (dict, frozendict):
        names, items = (values_of(part, overrides) for part in parts or (str, Any))
        return st.dictionaries(names, items, max_size=SIZE_MAX).map(origin or kind)

    if isinstance(kind, type) and issubclass(kind, Enum):
        return st.sampled_from([*kind])
    if models.is_record(origin or kind):
        return st.deferred(lambda: _records(kind, overrides))  # it may have fields of its own type
    if underlying(kind) is not kind:  # a type alias, which may contain itself
        return st.deferred(lambda: values_of(underlying(kind), overrides))
    if models.standard_type(kind) is not None:  # such as datetime, for pydantic's AwareDatetime
        return values_of(models.standard_type(kind), overrides)
    if models.is_custom(kind):  # a type without fields that pydantic can validate
        return _parsed(kind)
    return st.from_type(kind)


def _records(kind: Any, overrides: Overrides) -> Strategy:
    """Return a strategy for a record class. Fields with a default are sometimes left out."""
    cls = get_origin(kind) or kind
    hints = hints_of(kind)
    keywords = keywords_of(cls)  # the constructor's keyword for each field that it takes

    # pydantic keeps a field's constraints apart from its type, so put them back together.
    for name, declared in models.fields_of(cls).items():
        if declared.metadata:
            hints[name] = annotate(declared.annotation, declared.metadata)

    required: dict[str, Strategy] = {}
    optional: dict[str, Strategy] = {}
    for field in list_fields(cls):
        if field.name not in keywords:
            continue
        arguments = required if field.is_required else optional
        if field.name in overrides:
            arguments[keywords[field.name]] = overrides[field.name]
        else:
            arguments[keywords[field.name]] = values_of(hints[field.name], overrides)

    def construct(arguments: dict[str, Any]) -> Any:
        try:
            return cls(**arguments)
        except ValueError:  # a validator refuses it, so no caller could pass this record
            return None

    records = st.fixed_dictionaries(required, optional=optional).map(construct)
    return records.filter(lambda record: record is not None)


def _parsed(kind: Any) -> Strategy:
    """Values of a type that pydantic makes from text, such as `HttpUrl`."""
    adapter = models.adapter(kind)
    values = []
    for text in TEXTS:
        with suppress(ValueError):
            values.append(adapter.validate_python(text))
    return _of(*values) if values else st.from_type(kind)


def _integers_within(bounds: dict[str, Any]) -> Strategy:
    """Integers between the bounds. A missing bound is that of 64 bits, which can be stored.

    Exclusive bounds ("gt", "lt") are included too, since the caller filters the values.
    """
    least = bounds.get("ge", bounds.get("gt", -(2**63)))
    most = bounds.get("le", bounds.get("lt", 2**63 - 1))
    return st.integers(int(least), int(most))


def _constrained(plain: Any, metadata: Sequence[Any], overrides: Overrides) -> Strategy:
    """Return a strategy for `Annotated[plain, *metadata]` that satisfies its constraints."""
    values = values_of(plain, overrides)

    # `is_argument=False` leaves out pydantic's validator functions, which `_fuzzer` runs itself.
    check = check_of(plain, metadata, is_argument=False)
    if check is None:
        return values

    # Our few values may all be invalid, as for a number from 18 to 99. So add candidates that are
    # made from the constraints, such as 17, 18 and 19. The filter below drops the invalid ones.
    bounds = bounds_of(metadata)
    if plain in (int, float, Decimal):
        ends = [bounds[name] for name in ("ge", "gt", "le", "lt") if name in bounds]
        ends = [Decimal(str(end)) if plain is Decimal else plain(end) for end in ends]
        values |= st.one_of([_of(end, end + 1, end - 1) for end in ends])
        if plain is int:
            values |= _integers_within(bounds)
    elif plain is str and "pattern" in bounds:
        values |= st.from_regex(bounds["pattern"], fullmatch=True)
    elif plain is str and "min_length" in bounds:
        values |= _of(*(letter * bounds["min_length"] for letter in "ab"))
    elif get_origin(plain) is list and "min_length" in bounds:
        size = bounds["min_length"]
        values |= st.lists(values_of(get_args(plain)[0], overrides), min_size=size, max_size=size)

    def fits(value: Any) -> bool:
        try:
            check(value)
        except ValueError, msgspec.ValidationError:
            return False
        return True

    return values.filter(fits)
