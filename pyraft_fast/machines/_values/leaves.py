"""The forms of times, decimals and enums that msgspec alone would not bring back unchanged."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, time, timezone
from decimal import Decimal
from enum import Enum
from typing import Any, cast
from zoneinfo import ZoneInfo

import msgspec


def lower_datetime(value: datetime, names_zone: bool, is_key: bool) -> Any:
    """A time with a zone. msgpack would move it to UTC."""
    zone = value.tzinfo
    if names_zone and isinstance(zone, ZoneInfo) and zone.key:
        return f"{value.replace(tzinfo=None).isoformat()}[{zone.key} {value.fold}]"
    offset = value.utcoffset()
    if is_key or not offset or offset.total_seconds() % 60:  # RFC 3339 has whole minutes
        return value.astimezone(timezone.utc)
    return msgspec.to_builtins(value)


def lift_zoned(text: str) -> datetime:
    """Read "2026-10-25T02:30:00[Europe/Paris 1]", where 1 is the `fold`."""
    clock, _, zone = text[:-1].partition("[")
    key, _, fold = zone.partition(" ")
    try:
        return datetime.fromisoformat(clock).replace(tzinfo=ZoneInfo(key), fold=int(fold))
    except (ValueError, LookupError, OSError):
        raise msgspec.ValidationError(f"{text!r:.100} is not a time in a known time zone") from None


def check_time(value: time) -> None:
    """Refuse a time of day in a zone such as Europe/Paris, whose offset depends on the date."""
    if value.tzinfo is not None and value.utcoffset() is None:
        raise TypeError(f"{value!r} would come back without its zone: store that in its own field")


def own_member(value: Enum, classes: Iterable[Any]) -> Enum:
    """Translate a member of another enum, by name if possible, since `auto()` may renumber it."""
    for member in (m for cls in classes if issubclass(cls, Enum) for m in cls.__members__.values()):
        if value.name in type(member).__members__:
            return cast(Enum, type(member)[value.name])
        if member.value == value.value and member.name in type(value).__members__:
            raise TypeError(f"{value!r} would come back as {member!r}")
    return value


def without_zeros(value: Decimal) -> Decimal:
    """The spelling that equal decimals share. `normalize` would round to 28 digits."""
    sign, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)
