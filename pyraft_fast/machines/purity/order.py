"""Which operations let the order of a set show in their result.

Python seeds the hashes of strings per process, so `{"ann", "bob"}` iterates in a different order on
each node. Looping over a set shows that order directly. Three other ways are easier to miss:

    max(names, key=len)     "ann" and "bob" tie, and whichever comes first wins
    sum(shares)             0.1 + 0.2 + 0.3 is 0.6000000000000001, but 0.3 + 0.2 + 0.1 is 0.6
    f"{names}"              "{'ann', 'bob'}" or "{'bob', 'ann'}"
"""

from __future__ import annotations

import ast
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import heapq
import itertools
import json
import math
import pprint
import uuid
from collections import abc
from typing import Any, Final, get_args

import msgspec

from pyraft_fast.machines.purity.sources import tree_of
from pyraft_fast.machines.purity.values import AbstractValue, hints_of

IGNORES_ORDER: Final = {len, any, all, set, frozenset, bool, isinstance, math.fsum}
COMPARES: Final = {sorted, min, max, heapq.nlargest, heapq.nsmallest}  # fine unless items tie
ADDS_UP: Final = {sum, math.prod}  # fine unless the arithmetic rounds
KEEPS_ORDER: Final = {list, tuple, iter, map, filter, itertools.chain}  # the consumer decides
SHOWS_ORDER: Final = {
    enumerate, zip, next, dict, collections.deque, collections.OrderedDict, functools.reduce,
    heapq.merge, *(one for one in vars(itertools).values() if isinstance(one, type)),
} - KEEPS_ORDER  # fmt: skip
METHODS_SHOWING_ORDER: Final = {"join", "extend", "extendleft", "fromkeys", "sample"}
FORMATS: Final = {
    str, repr, ascii, format, str.format, str.format_map, pprint.pformat, json.dumps,
    msgspec.json.encode, msgspec.msgpack.encode,
}  # fmt: skip
EXACT: Final = (int, decimal.Decimal, fractions.Fraction, datetime.timedelta)
SAME_HASH: Final = (int, float, complex, decimal.Decimal, fractions.Fraction, uuid.UUID)
# Attributes that mark an expression whose effect depends on what was evaluated before it.
STATEFUL: Final = {"random", "append", "appendleft", "extend", "insert", "popleft", "popitem"}


def can_tie(call: ast.Call, item: AbstractValue) -> bool:
    """Whether a call such as `max(items, key=...)` may rank two different items the same."""
    key = next((one.value for one in call.keywords if one.arg == "key"), None)
    if key is None or ast.unparse(key) == "None":
        return item.is_set  # sets compare by inclusion: neither {"a"} nor {"b"} is smaller
    if not isinstance(key, ast.Lambda) or len(key.args.args) != 1:
        return ast.unparse(key) not in ("str", "repr", "sorted")
    name = key.args.args[0].arg
    parts = key.body.elts if isinstance(key.body, ast.Tuple | ast.List) else [key.body]
    compared = {ast.unparse(part).removeprefix("-") for part in parts}
    unique = [{name}, {f"str({name})"}, {f"repr({name})"}, {f"sorted({name})"}]
    if item.is_a(enum.Enum):
        unique += [{f"{name}.name"}, {f"{name}.value"}]
    elif fields := hints_of(item.origin):
        unique.append({f"{name}.{field}" for field in fields})
    elif item.is_a(tuple) and (places := get_args(item.kind)) and Ellipsis not in places:
        unique.append({f"{name}[{at}]" for at in range(len(places))})
    return not any(one <= compared for one in unique)


def is_stateful(tree: ast.AST) -> bool:
    """Whether an expression draws random numbers or changes a sequence."""
    return any(isinstance(one, ast.Attribute) and one.attr in STATEFUL for one in ast.walk(tree))


def set_inside(kind: Any, seen: tuple[type, ...] = ()) -> AbstractValue | None:
    """The first set that the text form of this type would show, at any depth."""
    value = AbstractValue(kind)
    if value.is_set:
        return value
    origin = value.origin
    if origin in seen or value.is_a(abc.Iterator):
        return None
    parts = list(get_args(kind))
    is_record = dataclasses.is_dataclass(origin) or value.is_a(msgspec.Struct, tuple)
    if is_record and not _formats_itself(origin):
        parts += hints_of(origin).values()
        seen += (origin,) if origin is not tuple else ()
    return next(filter(None, (set_inside(part, seen) for part in parts)), None)


def _formats_itself(kind: type) -> bool:
    """Whether the program wrote the class's `__str__` or `__repr__`."""
    methods: list[Any] = [kind.__str__, kind.__repr__]
    return any(
        getattr(one, "__globals__", {}).get("__name__") == kind.__module__ and tree_of(one)
        for one in methods
    )
