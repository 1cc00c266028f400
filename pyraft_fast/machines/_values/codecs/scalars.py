# cython: binding=False, wraparound=False
"""The codecs of types without parts, and of Any."""

from __future__ import annotations

import re
from collections import abc
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec import inspect as kinds

from pyraft_fast.machines._values import leaves, models, notices
from pyraft_fast.machines._values.codecs.base import (
    LISTED,
    Codec,
    shaped_like,
)
from pyraft_fast.machines._values.plain import (
    decode,
    descend,
    encode,
    plain,
)
from pyraft_fast.machines._values.purpose import (
    ANSWER,
    ENCODE,
    KEY,
    Purpose,
)

DECIMAL_NAN: Final = "Decimal('NaN') is refused, because comparing it raises an error"
UTC: Final = timezone.utc
BUFFERS: Final = (bytearray, memoryview)
CLASSES: Final = {
    kinds.NoneType: type(None), kinds.BoolType: bool, kinds.IntType: int, kinds.FloatType: float,
    kinds.StrType: str, kinds.BytesType: bytes, kinds.DateTimeType: datetime, kinds.DateType: date,
    kinds.TimeType: time, kinds.TimeDeltaType: timedelta, kinds.DecimalType: Decimal,
    kinds.UUIDType: UUID,
}  # fmt: skip
DECIMAL: Final = re.compile(r"-?([0-9]+(\.[0-9]+)?(E[+-][0-9]{1,9})?|Infinity)")  # as `str` has it


class Scalar(Codec):
    """A type without parts, or a union of such types. msgspec converts between their forms."""

    def __init__(self, hint: Any) -> None:
        Codec.__init__(self)
        self.hint = hint
        info = kinds.type_info(hint)
        self.infos = [getattr(part, "type", part) for part in getattr(info, "types", [info])]
        self._members: dict[Any, Any] = {}  # of enums and literals, by their data
        classes: set[Any] = set()
        for part in self.infos:
            if isinstance(part, kinds.CustomType | kinds.ExtType | kinds.RawType):
                raise TypeError(
                    f"a {getattr(part, 'cls', type(part)).__name__} cannot be stored or sent: use "
                    "numbers, strings, dates, enums, dataclasses, or types that pydantic can write "
                    "and read, and lists and dicts of these"
                )
            if isinstance(part, kinds.EnumType):
                classes.add(part.cls)
                self._members.update({member.value: member for member in part.cls})
            elif isinstance(part, kinds.LiteralType):
                self._members.update(zip(part.values, part.values, strict=True))
            elif type(part) in CLASSES:
                classes.add(CLASSES[type(part)])
        self._classes = frozenset(classes)
        self._first = next(iter([kind for kind in (str, int, bytes) if kind in classes]), None)
        self.is_mutable = self.allows(kinds.AnyType, kinds.ByteArrayType)
        self.hides_bools = self.allows(kinds.AnyType) or (
            bool in classes and len(classes - {type(None)}) + len(self._members) > 1
        )  # in which 1 cannot stand for True
        self._decode = msgspec.msgpack.Decoder(hint, strict=False).decode
        self._decode_strictly = msgspec.msgpack.Decoder(hint).decode

    def allows(self, *wanted: type) -> bool:
        """Whether one of the alternatives is of these kinds."""
        return any([isinstance(info, wanted) for info in self.infos])  # noqa: C419

    def lower(self, value: Any, purpose: Purpose) -> Any:
        kind, data = type(value), value
        if kind is self._first:
            return value
        is_own = kind in self._classes
        if is_own and purpose.is_local:
            return value
        if kind is float or (kind is int and self.hint is float):
            data, is_own = value + 0.0 if purpose.is_key else value, float in self._classes
            if purpose.is_key and int in self._classes and data.is_integer():  # 1.0 equals 1
                return int(data)
        elif isinstance(value, datetime):
            if value.tzinfo is not None and value.tzinfo is not UTC and datetime in self._classes:
                data = leaves.lower_datetime(value, purpose.has_zones, purpose.is_key)
                is_own = False  # its zone must be one that can be looked up
            elif value.fold and value.tzinfo is None and purpose.has_folds and is_own:
                data = value.isoformat(leaves.FOLDED)
        elif isinstance(value, Decimal):
            if value.is_nan() and not purpose.is_answer:
                raise TypeError(DECIMAL_NAN)
            data = leaves.without_zeros(value) if purpose.is_key else value
        elif kind is str or kind is int:
            is_own = is_own or value in self._members
            if kind is str and not is_own and purpose.is_call and bytes in self._classes:
                return value.encode("utf-8", "surrogateescape")  # or it would pass for base64
        elif kind in BUFFERS and bytes in self._classes:
            return bytes(value)  # or it would arrive as base64
        elif kind is time:
            leaves.check_time(value)
        elif (
            not is_own and isinstance(value, Enum) and (purpose.is_strict or not purpose.is_stored)
        ):
            data = leaves.own_member(value, self._classes)
        if purpose.is_strict and not is_own:
            back = self.lift(decode(encode(data)), purpose)
            if type(back) is Decimal and back.is_nan():  # from a float or a text
                raise TypeError(DECIMAL_NAN)
            if type(back) is str and not isinstance(value, str):
                notices.warn_as_text(kind.__name__)
        return plain(data) if purpose.is_local else data

    def fits(self, value: Any) -> bool:
        kind = type(value)
        is_own = kind is self._first or kind in self._classes
        is_own = is_own or (kind is str and type(self._members.get(value)) is str)
        return is_own and not self.is_foreign

    def lift(self, data: Any, purpose: Purpose) -> Any:
        kind = type(data)
        if kind is self._first or kind in self._classes:
            return data
        if (kind is str or kind is int) and data in self._members:
            return self._members[data]
        if kind is str:
            if datetime in self._classes:
                if purpose.has_zones and data.endswith("]"):
                    return leaves.lift_zoned(data)
                if data[10:11] == leaves.FOLDED and not purpose.is_text:
                    return leaves.lift_folded(self._decode(encode(data)))
            if purpose.is_answer and bytes in self._classes:  # it came over a connection
                return data.encode("utf-8", "surrogateescape")
            if Decimal in self._classes and not purpose.is_text:
                # In `Decimal | float`, msgspec would make a float of "19.90". But a connection
                # turns an `int` into text too.
                is_int = not purpose.is_stored and int in self._classes
                if DECIMAL.fullmatch(data) and not (is_int and data.lstrip("-").isdigit()):
                    return Decimal(data)
        if purpose.is_stored:
            value = (self._decode_strictly if purpose.is_strict else self._decode)(encode(data))
            if purpose.takes_notes and isinstance(value, Enum) and value.value != data:
                purpose.has_fallback = True  # from its `_missing_`
            return value
        return msgspec.convert(data, self.hint, strict=False)


class Anything(Scalar):
    """Any. It holds plain data."""

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = self.lower_part(value, purpose)
        if purpose.is_strict and type(value) is not str:
            decode(encode(data))  # a dataclass as a key could not be read
        return plain(data) if purpose.is_local else data

    def lower_part(self, value: Any, purpose: Purpose) -> Any:
        """The value, with its sets in order."""
        kind = type(value)
        if kind is str or kind is int or kind is bool or value is None:
            return value
        if isinstance(value, LISTED) or isinstance(value, abc.Mapping):  # noqa: SIM101
            return descend(self.lower_parts, value, purpose)
        if kind in BUFFERS:
            return bytes(value)
        if isinstance(value, float | Decimal):
            return Scalar.lower(self, value, KEY if purpose.is_key else _lenient(purpose))
        if purpose.is_shown and models.has_own_output(kind):
            return models.output_of(value)
        return value

    def lower_parts(self, value: Any, purpose: Purpose) -> Any:
        """The same for a container."""
        if isinstance(value, LISTED):
            return shaped_like(value, [self.lower_part(item, purpose) for item in value])
        return {key: self.lower_part(item, purpose) for key, item in value.items()}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return data


def _lenient(purpose: Purpose) -> Purpose:
    return ANSWER if purpose.is_answer else ENCODE
