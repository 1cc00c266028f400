"""Finds the parts of a type by their paths, such as ".lines[].note".

A name alone does not identify a field, since `Order` and `Line` may both have a `note`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import lru_cache

from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.foreign_records import names_by_alias


def places_in(
    codec: Codec, path: str = "", outer: tuple[Codec, ...] = ()
) -> Iterator[tuple[str, Codec, bool]]:
    """The parts of a type with their paths. The flag is False for a record inside itself."""
    yield path, codec, codec not in outer
    inner: list[tuple[str, Codec]] = []
    match codec:
        case ItemsCodec():
            inner = [("[]", codec.item)]
        case TupleCodec():
            inner = [(f"[{at}]", item) for at, item in enumerate(codec.items)]
        case MapCodec():
            inner = [(".keys()", codec.key), ("[]", codec.item)]
        case Choice():
            tags = {
                member: "".join(f"({tag})" for tag in codec.tags[member].values())
                for member in codec.tags
            }
            inner = [(tags.get(member, ""), member) for member in codec.members]
        case RecordCodec() if codec not in outer:
            inner = [(f".{field.stored_name}", child) for field, child in codec.fields]
            outer = (*outer, codec)
    for step, child in inner:
        yield from places_in(child, path + step, outer)


@lru_cache(maxsize=1024)
def field_paths(root: Codec) -> Counter[str]:
    """The paths of the fields of all records in a type.

    There are no paths inside a type that only pydantic knows, so its classes count as a whole.
    """
    found: Counter[str] = Counter()
    for path, codec, _ in places_in(root):
        if isinstance(codec, RecordCodec):
            found.update(f"{path}.{field.stored_name}" for field, _ in codec.fields)
        elif isinstance(codec, Foreign):
            found.update(f"{path}{sorted(names_by_alias(cls))}" for cls in codec.classes)
    return found
