"""What we know about a value without running the code: the object itself, its type, or nothing.

`self.orders` is a `dict[str, Order]`, so `self.orders[id]` is an `Order`, and its `tags` are a
`set[str]`, whose order a write may not use.
"""

from __future__ import annotations

import ast
import typing
from collections import abc, deque
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from types import GenericAlias, ModuleType, UnionType
from typing import Any, Final

from pyraft_fast._commands.state.view import DataView
from pyraft_fast.machines.purity.rules import FUNCTIONS

CONTAINERS: Final = (list, dict, set, bytearray, deque)  # mutable
SET_OPERATIONS: Final = ("union", "intersection", "difference", "symmetric_difference")
UNSEEN: Final = object()  # stands in for an object that the write creates


@dataclass(frozen=True, eq=False)
class AbstractValue:
    """What an expression stands for, as far as that is known."""

    kind: Any = object  # a class, or an annotation such as `dict[str, Order]`
    held: Any = UNSEEN  # the object, if it exists before the write runs
    owner: AbstractValue | None = None  # for a method: the object it is bound to
    # For a sequence: the set that ordered it.
    order_from: tuple[ast.expr, AbstractValue] | None = None

    @property
    def is_known(self) -> bool:
        """Whether it is an object from outside of the write."""
        return self.held is not UNSEEN

    @property
    def is_lasting(self) -> bool:
        """Whether it is a mutable container that outlives the write."""
        return isinstance(self.held, CONTAINERS)

    @property
    def origin(self) -> type:
        """The plain class: `dict` for `dict[str, int]`."""
        origin = typing.get_origin(self.kind) or self.kind
        return origin if isinstance(origin, type) else object

    def is_a(self, *kinds: type) -> bool:
        """Whether it is known to be of one of these types."""
        return issubclass(self.origin, kinds)

    @property
    def is_set(self) -> bool:
        """Whether its order differs between nodes."""
        return self.is_a(abc.Set) and not self.is_a(abc.MappingView)

    @property
    def instance(self) -> AbstractValue:
        """An instance of this value, if it is a class."""
        return AbstractValue(self.held) if isinstance(self.held, type) else UNKNOWN

    def item(self, is_key: bool = False) -> AbstractValue:
        """The result of iterating over it, or with `is_key`, of subscripting it."""
        parts = typing.get_args(self.kind)
        if self.is_a(abc.ItemsView):
            return AbstractValue(GenericAlias(tuple, parts))
        is_mixed = self.is_a(tuple) and any(part not in (parts[0], Ellipsis) for part in parts)
        if not parts or is_mixed:
            return UNKNOWN
        return annotated(parts[-1 if is_key and self.is_a(abc.Mapping) else 0])

    def result(self, method: str) -> AbstractValue:
        """What a method of a dict or set returns."""
        parts = typing.get_args(self.kind)
        if self.is_a(abc.Mapping):
            match method:
                case "keys":
                    return AbstractValue(GenericAlias(abc.KeysView, parts[:1]))
                case "items":
                    return AbstractValue(GenericAlias(abc.ItemsView, parts))
                case "values":
                    return AbstractValue(GenericAlias(list, parts[-1:]))
                case "get" | "pop" | "setdefault" if parts:
                    return annotated(parts[-1])
        is_same = self.is_set and method in SET_OPERATIONS
        return AbstractValue(self.kind) if is_same or method == "copy" else UNKNOWN


UNKNOWN: Final = AbstractValue()


def known(held: Any, owner: AbstractValue | None = None) -> AbstractValue:
    """An object that exists before the write runs."""
    if isinstance(held, DataView):  # the node: changing its data is what handlers are for
        return AbstractValue(type(held))
    if type(held) in (set, frozenset, dict):
        parts = [held, held.values()] if type(held) is dict else [held]
        kinds = [set(map(type, part)) for part in parts]
        if all(len(one) == 1 for one in kinds):
            return AbstractValue(
                GenericAlias(type(held), tuple(one.pop() for one in kinds)), held, owner
            )
    return AbstractValue(type(held), held, owner)


def either(*values: AbstractValue) -> AbstractValue:
    """What is known of a value that may be any of these. Sets and floats take precedence."""
    for value in values:
        if value.is_set or value.order_from:
            return value
    if any(value.is_a(float) for value in values):
        return AbstractValue(float)
    is_same = all(value.kind == values[0].kind for value in values)
    return AbstractValue(values[0].kind) if is_same else UNKNOWN


def arithmetic(left: AbstractValue, operator: ast.operator, right: AbstractValue) -> AbstractValue:
    """The result of a binary operator."""
    if isinstance(operator, ast.BitAnd | ast.BitOr | ast.BitXor | ast.Sub):
        for value in (left, right):
            if value.is_a(abc.Set):
                return container(set, value.item())
    for kind in (str, timedelta, float, Decimal, Fraction):
        if left.is_a(kind) or right.is_a(kind):
            is_inexact = isinstance(operator, ast.Div) and kind is not float
            return UNKNOWN if is_inexact else AbstractValue(kind)
    if left.is_a(int) and right.is_a(int):
        return AbstractValue(float if isinstance(operator, ast.Div) else int)
    return UNKNOWN


def container(kind: type, *parts: AbstractValue) -> AbstractValue:
    """A container that the write creates, with what is known about its contents."""
    kinds = tuple(part.kind for part in parts)
    return AbstractValue(
        GenericAlias(kind, kinds) if any(one is not object for one in kinds) else kind
    )


def annotated(hint: Any) -> AbstractValue:
    """A value of an annotated type, ignoring wrappers such as `Optional` and `Final`."""
    origin, parts = typing.get_origin(hint), typing.get_args(hint)
    if origin in (typing.Union, UnionType):
        parts = tuple(part for part in parts if part is not type(None))
        return either(*map(annotated, parts))
    if origin in (typing.Final, typing.ClassVar, typing.Annotated):
        return annotated(parts[0])
    return AbstractValue(hint) if isinstance(origin or hint, type) else UNKNOWN


def hints_of(value: Any) -> dict[str, Any]:
    """The resolved annotations of a function or class; empty if any of them fails to resolve."""
    try:
        return _hints_of(value)
    except Exception:  # annotations are program code and can raise anything
        return {}


@lru_cache(maxsize=1024)
def _hints_of(value: Any) -> dict[str, Any]:
    return typing.get_type_hints(value)


def is_data(held: Any) -> bool:
    """Whether an object is neither code nor a module."""
    return not isinstance(held, (type, ModuleType, *FUNCTIONS))
