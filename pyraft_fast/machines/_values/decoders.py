"""Quick decoders for stored pydantic models, and for single fields of any record.

`Codec.lift` converts field by field in Python. Here msgspec decodes into structs that mirror the
records, which is several times faster. These decoders raise ValidationError for anything unusual,
such as a missing field or a named time zone, and leave that to the codec.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from pyraft_fast.machines._values import models
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    Foreign,
    ItemsCodec,
    Model,
    Purpose,
    RecordCodec,
    Scalar,
)

Convert = Callable[[Any], Any]
Mirror = tuple[Any, Convert | None]  # a type for msgspec, and what turns its values into ours


def decoder_of(
    codec: Codec, use: Purpose, paths: list[list[str]] | None = None, lifts: bool = False
) -> Convert:
    """A function from stored bytes to their value.

    With `paths`, such as [["address", "city"]], it gives an object that has only these attributes.
    With `lifts`, the codec converts them.
    """
    hint, convert = _mirror(codec, use, paths, (), lifts)
    decode = msgspec.msgpack.Decoder(hint).decode
    return decode if convert is None else lambda stored: convert(decode(stored))


def refuses_unknown(codec: Codec, outer: tuple[Codec, ...] = ()) -> bool:
    """Whether the decoder for STORE refuses unknown fields in every record of a type."""
    if not any(isinstance(part, RecordCodec) for part in codec.walk(set())):
        return True
    is_mirrored = (
        codec not in outer and _mirror(codec, Purpose.STORE, None, outer, False)[0] is not Any
    )
    return is_mirrored and all(
        refuses_unknown(child, (*outer, codec)) for child in codec.children()
    )


def _mirror(
    codec: Codec, use: Purpose, paths: list[list[str]] | None, outer: tuple[Codec, ...], lifts: bool
) -> Mirror:
    if isinstance(codec, Scalar) and not (lifts or isinstance(codec, Foreign)):
        return codec.hint, None
    if type(codec) is ItemsCodec and codec.cls is list:
        item, convert = _mirror(codec.item, use, paths, outer, lifts)
        each = partial(_each, convert) if convert else None
        return list[item], each  # type: ignore[valid-type]
    if type(codec) is Choice and len(codec.members) == 2:
        inner, last = codec.members
        if type(last) is Scalar and last.hint is type(None):
            hint, convert = _mirror(inner, use, paths, outer, lifts)
            optional = Any if hint is Any else hint | None
            return optional, convert and (lambda one: None if one is None else convert(one))
    is_map = isinstance(codec, RecordCodec) and not codec.is_array and codec not in outer
    if is_map and (paths or (isinstance(codec, Model) and models.has_only_fields(codec.cls))):
        return _record(codec, use, paths, (*outer, codec), lifts)
    return Any, partial(codec.lift, use=use)


def _each(convert: Convert, items: list[Any]) -> list[Any]:
    return [*map(convert, items)]


def _record(
    codec: Any, use: Purpose, paths: list[list[str]] | None, outer: tuple[Codec, ...], lifts: bool
) -> Mirror:
    hints, converters, stored_names = [], [], {}
    for field, inner in codec.fields:
        rest = [path[1:] for path in paths or () if path[0] == field.name]
        if rest or not paths:
            hint, convert = _mirror(inner, use, rest if all(rest) else None, outer, lifts)
            hints.append((field.name, hint))
            converters += [(field.name, convert)] if convert else []
            stored_names[field.name] = field.stored_name
    struct = msgspec.defstruct(
        "Mirror", hints, rename=stored_names, gc=False, forbid_unknown_fields=use is Purpose.STORE
    )
    cls, as_dict, assemble = codec.cls, msgspec.structs.asdict, models.assemble

    def finish(mirror: Any) -> Any:
        for name, convert in converters:
            setattr(mirror, name, convert(getattr(mirror, name)))
        return mirror if paths else assemble(cls, as_dict(mirror))

    return struct, None if paths and not converters else finish
