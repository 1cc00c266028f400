"""Finds the fields that encoded data leave out, and that decoding would fill with a default.

Such data have no fixed meaning. `{"cents": 500}` is in euros until a release changes the default of
`currency`, and with `id: UUID = field(default_factory=uuid4)` it gets another id each time.
"""

from __future__ import annotations

import contextlib
import operator
from collections.abc import Iterable
from functools import partial, reduce
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values.codecs import (
    SEQUENCES,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)

SHORT_MAP: Final = 0x80  # msgpack begins a map of up to 15 items with this plus their number


class MissingDefaults:
    """The fields of one type that have a default, or with `is_generated`, a generated one."""

    def __init__(self, codec: Codec, is_generated: bool) -> None:
        self._codec = codec
        parts = list(codec.walk(set()))
        self._names: dict[Codec, set[str]] = {
            part: {
                field.stored_name
                for field, _ in part.fields
                if (field.is_generated if is_generated else field.has_default)
            }
            for part in parts
            if isinstance(part, RecordCodec)
        }
        self._leading = {part for part in parts if any(map(self._names.get, part.walk(set())))}
        self.first_byte = -1  # of stored values that certainly have no gaps
        if isinstance(codec, RecordCodec) and self._leading.isdisjoint(codec.children()):
            count = len(codec.fields) + len(codec.tag)
            self.first_byte = SHORT_MAP + count if count < 16 else -1
        # These raise ValidationError for every gap, and for some data that have none.
        self.screen_stored: Any = _unknown
        self.screen_json: Any = _unknown
        self.screen_data: Any = _unknown
        with contextlib.suppress(TypeError):
            required = self._required(codec, ())
            self.screen_stored = msgspec.msgpack.Decoder(required).decode
            self.screen_json = msgspec.json.Decoder(required).decode
            self.screen_data = partial(msgspec.convert, type=required)

    @property
    def are_possible(self) -> bool:
        """Whether the type has such fields at all."""
        return bool(self._leading)

    def in_stored(self, stored: bytes) -> bool:
        """Whether a stored value lacks one of these fields."""
        try:
            self.screen_stored(stored)
        except msgspec.ValidationError:
            return self._found(self._codec, msgspec.msgpack.decode(stored))
        return False

    def in_data(self, data: Any) -> bool:
        """The same for decoded data. Those of the wrong type are left to their validation."""
        try:
            return self._found(self._codec, data)
        except msgspec.ValidationError:
            return False

    def _found(self, codec: Codec, data: Any) -> bool:
        parts: Iterable[tuple[Codec, Any]] = ()
        if isinstance(codec, RecordCodec):
            data = codec.by_name(data)
            if not self._names[codec] <= data.keys():
                return True
            parts = [(child, data[field.stored_name]) for field, child in codec.fields
                     if child in self._leading and field.stored_name in data]  # fmt: skip
        elif isinstance(codec, Choice):
            parts = [(codec.member(data), data)]
        elif isinstance(codec, MapCodec) and isinstance(data, dict):
            parts = ((codec.item, item) for item in data.values())
        elif isinstance(codec, ItemsCodec) and isinstance(data, SEQUENCES):
            parts = ((codec.item, item) for item in codec.elements(data))
        elif isinstance(codec, TupleCodec) and isinstance(data, SEQUENCES):
            parts = zip(codec.items, data, strict=False)
        return any(part in self._leading and self._found(part, item) for part, item in parts)

    def _required(self, codec: Codec, outer: tuple[Codec, ...]) -> Any:
        """A type in which these fields are required, so that msgspec can search ten times faster.

        Raises TypeError if there is no such type.
        """
        if isinstance(codec, Choice) and codec in self._leading:
            members = [
                self._required(member, outer) for member in codec.members if member in self._leading
            ]
            return reduce(operator.or_, members) | None
        if codec not in self._leading:
            return Any
        if isinstance(codec, ItemsCodec):
            return list[self._required(codec.item, outer)]  # type: ignore[misc]
        if isinstance(codec, MapCodec):
            return dict[Any, self._required(codec.item, outer)]  # type: ignore[misc]
        if not isinstance(codec, RecordCodec) or codec.is_array or codec in outer:
            raise TypeError
        fields = [
            (field, self._required(child, (*outer, codec)))
            for field, child in codec.fields
            if child in self._leading or field.stored_name in self._names[codec]
        ]
        return msgspec.defstruct(
            "Required", [(field.name, hint) for field, hint in fields], gc=False,
            rename={field.name: field.stored_name for field, _ in fields},
        )  # fmt: skip


def _unknown(data: Any) -> None:
    raise msgspec.ValidationError


def gaps_of(codec: Codec, is_generated: bool) -> MissingDefaults | None:
    """The gaps that values of a type can have, or None if they are always complete."""
    gaps = MissingDefaults(codec, is_generated)
    return gaps if gaps.are_possible else None
