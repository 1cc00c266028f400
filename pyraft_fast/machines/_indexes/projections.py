"""Builds codecs that decode only the indexed fields of a value.

For an index over "address.city", a stored user becomes {"address": {"city": "Bonn"}}. That is
quicker than decoding the whole user, and works even if another field is unreadable.
"""

from typing import Any

from pyraft_fast.machines._values.codecs import Choice, Codec, ItemsCodec, RecordCodec
from pyraft_fast.machines._values.purpose import Purpose


def projection(codec: Codec, paths: list[tuple[str, ...]]) -> Codec:
    """Return a codec that skips the fields outside `paths`, which may be large or unreadable.

    It reads records into dicts. A record that is stored by position (`is_array`), like a
    NamedTuple, is still decoded whole, and so fails if any of its fields is unreadable.
    """
    if not all(paths):  # an empty path asks for the whole value
        return codec
    if type(codec) is ItemsCodec:
        return ItemsCodec(list, projection(codec.item, paths))
    # A union that msgspec cannot handle has its own way to tell its alternatives
    # apart, so it is decoded whole. `UUID | str`, for example, is stored with a tag.
    if isinstance(codec, Choice) and not codec.is_unknown_to_msgspec:
        return Projected(codec, paths)
    if not isinstance(codec, RecordCodec) or codec.is_array:
        return codec

    inner_paths = {
        field.name: [path[1:] for path in paths if path[0] == field.name]
        for field, _ in codec.fields
    }
    projected = RecordCodec(dict, None)
    projected.set_fields(
        [
            (field, projection(inner, inner_paths[field.name]))
            for field, inner in codec.fields
            if inner_paths[field.name]
        ]
    )
    return projected


class Projected(Codec):
    """The `projection` of a union, which projects whichever alternative the data hold."""

    def __init__(self, choice: Choice, paths: list[tuple[str, ...]]) -> None:
        super().__init__()
        self._choice = choice
        self._members = {member: projection(member, paths) for member in choice.members}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self._members[self._choice.member(data)].lift(data, purpose)
