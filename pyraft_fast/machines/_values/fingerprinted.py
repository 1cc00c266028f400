"""Lists the classes in a type that count towards the fingerprint of a machine's command.

A fingerprint is a checksum of a command's code and of the classes in the state (`Shape.code`). Old
logs hold such numbers, and a node that replays one compares them with its own.

If msgspec can decode a type, we take the classes from its description, which differs from our
codecs: it includes enums, for example. Otherwise we take the record classes of our codecs. The
result must not change, or an unchanged program would look edited.
"""

import contextlib
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

import msgspec
from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.value_type import ValueType


@lru_cache(maxsize=1024)
def decoder_of(value_type: ValueType) -> Any:
    """msgspec's own decoder for a type, or None if it has none.

    This module asks only whether there is one. `_legacy` also checks and loads values with it at
    the earliest levels, so `strict` decides which values those levels accept, and must not change.
    """
    with contextlib.suppress(TypeError, AssertionError):  # the second is for a class with `*Ts`
        if not value_type.traits.is_unknown_to_msgspec:
            return msgspec.msgpack.Decoder(
                value_type.kind, strict=not value_type.traits.has_sets
            ).decode
    return None


@lru_cache(maxsize=1024)
def fingerprinted(value_type: ValueType) -> list[type]:
    """The classes in a type that count in the fingerprint of a command."""
    if decoder_of(value_type) is None:
        return [*value_type.classes]
    return [
        child.cls
        for child in _walk(msgspec_types.type_info(value_type.kind), set())
        if hasattr(child, "cls")
    ]


def _walk(info: Any, seen: set[Any]) -> Iterator[Any]:
    """Yield a `msgspec.inspect` type and all types inside it. Each class comes once."""
    if getattr(info, "cls", None) in seen:
        return
    if hasattr(info, "cls"):
        seen.add(info.cls)
    yield info
    inner = [getattr(info, name, None) for name in ("item_type", "key_type", "value_type")]
    inner += [*getattr(info, "types", ()), *getattr(info, "item_types", ())]
    for child in filter(None, [*inner, *(field.type for field in getattr(info, "fields", ()))]):
        yield from _walk(child, seen)
