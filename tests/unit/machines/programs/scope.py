"""The names that a generated program can use, and how its statements are run and compared."""

import dataclasses
import enum
import sys
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from types import CodeType, ModuleType
from typing import Any, Final, TypeAliasType, TypeVar

import attrs
import msgspec
import pydantic

from pyraft_fast import Machine
from pyraft_fast.protocol.replies import Map
from tests.unit.machines.lookup import Lookup

IMPORTS: Final = """
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable
from copy import copy, deepcopy
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from math import inf, nan
from pathlib import PurePosixPath
from typing import Annotated, Any, Literal, NamedTuple, TypedDict, Union
from uuid import UUID
from zoneinfo import ZoneInfo
import attrs, pydantic.dataclasses, typing_extensions
from msgspec import Meta, Struct
from pydantic import BaseModel
from pyraft_fast import Index, Machine, Stored, Table, Timers, converts, read, write
from tests.unit.machines.programs.scope import Colour, Hooked, Rank, Rate, Swapped, Undo
from tests.unit.machines.programs.scope import f1_of, first, like, matched, only, outcomes
from tests.unit.machines.programs.scope import inexact, pages, undone
UTC = timezone.utc
"""
Colour = enum.Enum("Colour", {"RED": "red", "BLUE": "blue"})
Rank = enum.IntEnum("Rank", {"LOW": -1, "HIGH": 1})
Rate = enum.Enum("Rate", {"LOW": Decimal("0.07"), "FULL": (1, 2)})
K, V = TypeVar("K"), TypeVar("V")
Keyed = TypeAliasType("Keyed", dict[K, V], type_params=(K, V))
Swapped = TypeAliasType("Swapped", Keyed[K, V], type_params=(V, K))


class Hooked:
    """A record whose hook hands its fields to a helper in another module."""

    def __post_init__(self) -> None:
        self.lookup = Lookup([getattr(self, name) for name in fields_of(self) or ()])

    def __setattr__(self, name: str, value: Any) -> None:
        super().__setattr__(name, value)
        if name != "lookup" and hasattr(self, "lookup"):
            self.__post_init__()

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self.__post_init__()


class Undo(Exception):
    """Ends a write, which must then leave no trace."""


def first(values: Any) -> Any:
    """The first of some values. Raises IndexError."""
    return [*values][0]  # noqa: RUF015


def only(value: Any, kind: type) -> Any:
    """The value of a union, if it has this class. Raises LookupError."""
    if type(value) is not kind:
        raise LookupError
    return value


def inexact(key: Any) -> Any:
    """An equal key, with floats in place of small integers."""
    if type(key) is tuple:
        return tuple(map(inexact, key))
    return float(key) if type(key) is int and abs(key) < 10 else key


def like(table: Any, items: dict[Any, Any]) -> Any:
    """Items that can be assigned to a table. The plain model needs its own kind of dict."""
    made = type(table)() if isinstance(table, dict) else {}
    made.update(items)
    return made


def matched(table: Any) -> Any:
    """The items that a mapping pattern captures."""
    match table:
        case {**items}:
            return items


def undone(m: Any, line: str) -> None:
    """Run a statement in an inner call that fails. The plain model has nothing to do."""
    if isinstance(m, Machine):
        with suppress(Undo):
            m.other(type(m)).run([line, "raise Undo"])


def f1_of(row: Any) -> Any:
    """The field of a row that may be None."""
    return row["f1"] if isinstance(row, dict) else row.f1


def pages(index: Any, **options: Any) -> list[Any]:
    """The items on all pages of a query."""
    page = index.page_items(**options)
    found = [*page.items]
    while page.next is not None:
        page = index.page_items(after=page.next, **options)
        found += page.items
    return found


def load(source: str) -> dict[str, Any]:
    """Run the source of one release as a module, and return its names."""
    module = sys.modules["generated"] = ModuleType("generated")
    extend(vars(module), IMPORTS + source)
    return vars(module)


def extend(names: dict[str, Any], source: str) -> None:
    """Run more source in a module, with annotations that are evaluated at once."""
    exec(compile(source, "<generated>", "exec", dont_inherit=True), names)


def fields_of(value: Any) -> list[str] | None:
    """The names of a record's fields, or None for another value."""
    if isinstance(value, pydantic.BaseModel):
        return [*type(value).model_fields]
    if dataclasses.is_dataclass(value):
        return [field.name for field in dataclasses.fields(value)]
    if attrs.has(type(value)):
        return [*attrs.fields_dict(type(value))]
    if isinstance(value, msgspec.Struct):
        return [*value.__struct_fields__]
    return getattr(value, "_fields", None)


def exactly(value: Any, hidden: str = "") -> str:
    """Text that is equal only if types, order, zones and digits are. It omits a `hidden` field."""
    if type(value) in (str, int, bytes, float, bool) or value is None:
        return repr(value)
    name = "dict" if type(value) is Map else type(value).__name__  # how a connection gives a dict
    if isinstance(value, set | frozenset):
        parts = sorted(exactly(one, hidden) for one in value)
    elif isinstance(value, Mapping):
        parts = [f"{exactly(key, hidden)}: {exactly(one, hidden)}" for key, one in value.items()]
    elif type(value) in (list, tuple, deque):
        parts = [exactly(one, hidden) for one in value]
    elif (fields := fields_of(value)) is not None:
        parts = [f"{at}={exactly(getattr(value, at), hidden)}" for at in fields if at != hidden]
    elif getattr(value, "tzinfo", None) is not None:
        return f"{value.isoformat()} {getattr(value.tzinfo, 'key', '')}"
    else:
        return repr(value)
    return f"{name}({', '.join(parts)})"


@lru_cache(256)
def _compiled(line: str) -> CodeType:
    return compile(line, "<statement>", "exec")


def outcomes(names: dict[str, Any], m: Any, lines: list[str], hidden: str = "") -> list[str]:
    """Run statements on `m`. Returns what each has put into `out`, or the error of a lookup."""
    scope, found = {**names, "m": m, "alias": {}, "view": {}.keys(), "kept": []}, []
    for line in lines:
        try:
            exec(_compiled(line), scope)
            found.append(exactly(scope.pop("out", None), hidden))
        except LookupError as error:
            found.append(type(error).__name__)
    return found
