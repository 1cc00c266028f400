"""Draws values of other people's pydantic models and typed dicts from a seed."""

import random
import typing
from collections import abc
from datetime import UTC, date, datetime
from enum import Enum
from math import inf
from typing import Annotated, Any, Literal, TypeVar, get_args, get_origin, get_type_hints

from pydantic import BaseModel
from typing_extensions import is_typeddict

DEPTH = 5  # below it, containers are empty and optional fields are left out
DEPTH_MAX = 20
LEAVES: dict[Any, list[Any]] = {
    str: ["", "1", "null", "[1]", "é😀", "https://example.org/a"],
    int: [0, 1, 7, 2**53 + 1],
    float: [0.0, 0.5, 1.0, inf],
    bool: [True, False],
    bytes: [b"ab", b"\xff"],
    type(None): [None],
    date: [date(2027, 1, 1)],
    datetime: [datetime(2027, 1, 1), datetime(2027, 1, 1, tzinfo=UTC)],
}
LEAVES[Any] = LEAVES[object] = [True, 1, "1", None, inf, [False, 0.5], {"a": {"b": True}}]


def sample(rng: random.Random, kind: Any, depth: int = 0) -> Any:
    """A value of a type. Raises ValueError if a validator refuses it, or if the type is unknown."""

    def of(inner: Any) -> Any:
        return sample(rng, inner, depth + 1)

    def is_given() -> bool:
        return depth < DEPTH and rng.random() < 0.6

    origin, args = get_origin(kind) or kind, get_args(kind)
    if depth > DEPTH_MAX:
        raise ValueError("it is too deep")
    if origin is Annotated or getattr(origin, "_name", "") in ("Required", "NotRequired"):
        return sample(rng, args[0], depth)
    if origin is typing.Union:
        return sample(rng, rng.choice(args), depth)
    if isinstance(kind, TypeVar):
        return of(kind.__bound__ or Any)
    if hasattr(kind, "__value__"):
        return of(kind.__value__)
    if origin is Literal or origin in LEAVES:
        return rng.choice(args or LEAVES[origin])
    if origin in (list, abc.Iterable, abc.Sequence):
        return [of(args[0] if args else Any) for _ in range(3) if is_given()]
    if origin in (dict, abc.Mapping):
        key, item = args or (str, Any)
        return {of(key): of(item) for _ in range(2) if is_given()}
    if origin is tuple:
        return tuple(of(arg) for arg in args if arg is not ...)
    if is_typeddict(kind):
        return {
            name: of(hint)
            for name, hint in get_type_hints(kind, include_extras=True).items()
            if name in kind.__required_keys__ or ".Required[" in repr(hint) or is_given()
        }
    if not isinstance(kind, type) or kind is BaseModel:
        raise ValueError(f"{kind} is unknown")
    if issubclass(kind, BaseModel):
        kind.model_rebuild()
        fields = {
            info.alias or name: of(info.annotation)
            for name, info in kind.model_fields.items()
            if info.is_required() or is_given()
        }
        if kind.model_config.get("extra") == "allow" and is_given():
            fields["x_extra"] = of(Any)
        return kind(**fields)
    if issubclass(kind, Enum):
        return rng.choice([*kind])
    if hasattr(kind, "_fields"):
        return kind(*map(of, get_type_hints(kind).values()))
    raise ValueError(f"{kind} is unknown")
