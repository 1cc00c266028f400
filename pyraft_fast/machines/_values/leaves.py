"""The forms of times, decimals and enums that msgspec alone would not bring back unchanged."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, time, timezone
from decimal import Decimal
from enum import Enum, Flag
from typing import Any, Final, cast
from zoneinfo import ZoneInfo

import msgspec

# In place of the "T" in a time without a zone whose `fold` is 1, as `datetime.now()` gives when
# summer time ends. RFC 3339 allows it, so earlier releases read the same time without its fold.
FOLDED: Final = "t"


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


def lift_folded(value: Any) -> Any:
    """Give a decoded time without a zone its `fold` back."""
    return value.replace(fold=1) if type(value) is datetime and value.tzinfo is None else value


def check_time(value: time) -> None:
    """Refuse a time of day in a zone such as Europe/Paris, whose offset depends on the date."""
    if value.tzinfo is not None and value.utcoffset() is None:
        raise TypeError(f"{value!r} would come back without its zone: store that in its own field")


def own_member(value: Enum, classes: Iterable[Any]) -> Enum:
    """Translate a member of another enum, by name if possible, since `auto()` may renumber it.

    Its value counts only if it was renamed: the enums are related, and the other lacks its name.
    """
    names = type(value).__members__
    for member in (m for cls in classes if issubclass(cls, Enum) for m in cls.__members__.values()):
        cls = type(member)
        if value.name in cls.__members__:
            return cast(Enum, cls[value.name])
        if issubclass(cls, Flag) and value.name not in names and (parts := members_of(value)):
            bits = value.value - sum(part.value for part in parts)  # those without a name
            return cls(bits | sum(own_member(part, [cls]).value for part in parts))
        is_related = cls.__name__ == type(value).__name__ or names.keys() & cls.__members__.keys()
        is_renamed = member.name not in names and (is_related or member == value)
        if member.value == value.value and not is_renamed:
            raise TypeError(f"{value!r} would come back as {member!r}")
    return value


def members_of(value: Enum) -> list[Any]:
    """The single flags in a `Flag`. Any other member stands for itself."""
    if not isinstance(value, Flag):
        return [value]
    return [flag for flag in type(value) if flag.value.bit_count() == 1 and flag in value]


def without_zeros(value: Decimal) -> Decimal:
    """The spelling that equal decimals share. `normalize` would round to 28 digits."""
    sign, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)
