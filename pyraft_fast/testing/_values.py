"""Strategies that generate command arguments from annotations.

There are few distinct values, so that commands interact: one adds the order that the next ships.
"""

from __future__ import annotations

import dataclasses
import datetime as dt
import types
from collections.abc import Mapping
from decimal import Decimal
from enum import Enum
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    TypeAlias,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)
from uuid import UUID

import msgspec
from hypothesis import strategies as st

Strategy: TypeAlias = "st.SearchStrategy[Any]"
Own: TypeAlias = Mapping[Any, Strategy]  # the test's overrides, by type or parameter name
DAY: Final = dt.datetime(2026, 1, 1, tzinfo=dt.timezone.utc)
SIZE_MAX: Final = 3  # elements per container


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


def values_of(kind: Any, own: Own = PLAIN) -> Strategy:
    """Values of an annotated type."""
    origin, parts = get_origin(kind), get_args(kind)
    if kind in own or kind in PLAIN:
        return own[kind] if kind in own else PLAIN[kind]
    if origin is Annotated:
        return _limited(kind, parts[0], own)
    if origin is Literal:
        return st.sampled_from(parts)
    if origin in (Union, types.UnionType):
        return st.one_of(*(values_of(part, own) for part in parts))
    if isinstance(origin or kind, type) and issubclass(origin or kind, (list, set, frozenset)):
        items = values_of(parts[0] if parts else Any, own)
        return st.lists(items, max_size=SIZE_MAX).map(origin or kind)
    if origin is tuple and Ellipsis not in parts:
        return st.tuples(*(values_of(part, own) for part in parts))
    if (origin or kind) is tuple:
        return st.lists(values_of(parts[0] if parts else Any, own), max_size=SIZE_MAX).map(tuple)
    if (origin or kind) is dict:
        names, items = (values_of(part, own) for part in parts or (str, Any))
        return st.dictionaries(names, items, max_size=SIZE_MAX)
    if isinstance(kind, type) and issubclass(kind, Enum):
        return st.sampled_from([*kind])
    if dataclasses.is_dataclass(kind) or (
        isinstance(kind, type) and issubclass(kind, msgspec.Struct)
    ):
        return st.deferred(lambda: _built(kind, own))  # it may have fields of its own type
    return st.from_type(kind)


def _built(kind: Any, own: Own) -> Strategy:
    """Instances of a dataclass or struct. Fields with a default are sometimes overridden."""
    hints = get_type_hints(kind, include_extras=True)
    if dataclasses.is_dataclass(kind):
        missing = dataclasses.MISSING
        known = [
            (field.name, field.default is missing is field.default_factory)
            for field in dataclasses.fields(kind) if field.init
        ]  # fmt: skip
    else:
        known = [(field.name, field.required) for field in msgspec.structs.fields(kind)]
    needed = {name: own.get(name, values_of(hints[name], own)) for name, is_needed in known
              if is_needed}  # fmt: skip
    others = {name: own.get(name, values_of(hints[name], own)) for name, is_needed in known
              if not is_needed}  # fmt: skip
    fields = st.fixed_dictionaries(needed, optional=others)
    return fields.map(lambda given: kind(**given))


def _limited(kind: Any, plain: Any, own: Own) -> Strategy:
    """Values that satisfy the constraints in `msgspec.Meta`."""
    metas = [meta for meta in get_args(kind)[1:] if isinstance(meta, msgspec.Meta)]
    found = values_of(plain, own)
    if plain is int and metas:
        least = [meta.ge for meta in metas if meta.ge is not None]
        least += [meta.gt + 1 for meta in metas if meta.gt is not None]
        most = [meta.le for meta in metas if meta.le is not None]
        most += [meta.lt - 1 for meta in metas if meta.lt is not None]
        found |= st.integers(*(limit if limit is None else int(limit) for limit in (
            max(least, default=None), min(most, default=None)
        )))  # fmt: skip

    def fits(value: Any) -> bool:
        try:
            msgspec.convert(msgspec.to_builtins(value), kind, strict=False)
        except msgspec.ValidationError:
            return False
        return True

    return found.filter(fits)
