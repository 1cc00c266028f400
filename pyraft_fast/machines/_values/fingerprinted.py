"""Lists the classes in a type that count towards the fingerprint of a machine's command.

A fingerprint is a checksum of a command's code and of the classes in the state (`Shape.code`). Old
logs hold such numbers, and a node that replays one compares them with its own.

They are defined by msgspec's description of a type, which lists other classes than our codecs do:
it includes enums, for example. This walk must not change, or an unchanged program would look
edited.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

import msgspec
from msgspec import inspect as kinds

from pyraft_fast.machines._values.value_type import ValueType


@lru_cache(maxsize=1024)
def decoder_of(form: ValueType) -> Any:
    """msgspec's own decoder for a type, or None if it has none."""
    with contextlib.suppress(TypeError):
        if not form.traits.is_foreign:
            return msgspec.msgpack.Decoder(form.kind, strict=not form.traits.has_sets).decode
    return None


@lru_cache(maxsize=1024)
def fingerprinted(form: ValueType) -> list[type]:
    """The classes in a type that count in the fingerprint of a command."""
    if decoder_of(form) is None:
        return [*form.classes]
    return [part.cls for part in _parts(kinds.type_info(form.kind), set()) if hasattr(part, "cls")]


def _parts(kind: Any, seen: set[Any]) -> Iterator[Any]:
    """Yield a `msgspec.inspect` type and all types inside it. Each class comes once."""
    if getattr(kind, "cls", None) in seen:
        return
    if hasattr(kind, "cls"):
        seen.add(kind.cls)
    yield kind
    inner = [getattr(kind, name, None) for name in ("item_type", "key_type", "value_type")]
    inner += [*getattr(kind, "types", ()), *getattr(kind, "item_types", ())]
    for part in filter(None, [*inner, *(field.type for field in getattr(kind, "fields", ()))]):
        yield from _parts(part, seen)
