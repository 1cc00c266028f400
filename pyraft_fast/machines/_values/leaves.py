"""The forms of times, numbers and enums that msgspec alone would not bring back unchanged."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from typing import Any, Final, cast
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.protocol._zoned_times import MissingZone, Real, read_zoned, zoned_text


def _copy_datetime(value: Any) -> Any:
    real = Real.datetime
    return real.combine(real.date(value), real.timetz(value))


def real_class(hint: Any) -> Any:
    """An annotation as it is meant, even if it was evaluated while time was frozen."""
    if hint is datetime:
        return Real.datetime
    return Real.date if hint is date else hint


# How to copy an instance of a subclass, without asking its own `__str__` or `__float__`.
STANDARD_COPIES: Final[dict[type, Callable[[Any], Any]]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: lambda value: bytes(memoryview(value)),
    Decimal: Decimal,
    UUID: lambda value: UUID(int=value.int),
    datetime: _copy_datetime,
    date: lambda value: Real.date(value.year, value.month, value.day),
    timedelta: timedelta.__pos__,
}
STANDARD: Final = frozenset({*STANDARD_COPIES, bool, time, type(None), list, tuple, dict})


def standard(value: Any) -> Any:
    """The equal value of a standard class, for a subclass that adds no data or a number of numpy.

    Any other value is returned as it is.
    """
    if type(value) in STANDARD or isinstance(value, Enum):
        return value
    plain = _standard_copy(value)
    return plain if type(plain) in STANDARD else value  # or else our caller would never be done


def _standard_copy(value: Any) -> Any:
    if type(value).__module__ == "numpy" and getattr(value, "shape", None) == ():
        return value.item() if value.dtype.kind in "biufSU" else value
    for base, copy in STANDARD_COPIES.items():
        if isinstance(value, base):
            plain = copy(value)
            is_equal = value == plain or plain != plain  # not for a time with nanoseconds
            return plain if is_equal and not _adds_data(value, base) else value
    return value


def _adds_data(value: Any, base: type) -> bool:
    if getattr(value, "__dict__", None):
        return True
    subclasses = [cls for cls in type(value).__mro__ if cls not in base.__mro__]
    return any(vars(cls).get("__slots__") for cls in subclasses)


def has_named_zone(value: datetime) -> bool:
    """Whether a time has a zone such as Europe/Paris, which is more than a fixed offset."""
    zone = value.tzinfo
    if zone is None:
        return False
    try:
        return isinstance(zone, MissingZone) or zone.utcoffset(None) is None
    except Exception:  # a program's own class may count on getting a date
        return True


def lower_datetime(value: datetime, purpose: Purpose) -> Any:
    """A time with a zone. msgpack would move it to UTC."""
    zone = value.tzinfo
    if purpose.has_zones and isinstance(zone, (ZoneInfo, MissingZone)) and zone.key:
        clock = value.replace(tzinfo=None) if purpose.is_legacy else value
        return zoned_text(clock, zone.key)
    offset = value.utcoffset()
    if purpose.is_key or not offset or offset.total_seconds() % 60:  # RFC 3339 has whole minutes
        return value.astimezone(timezone.utc)
    return msgspec.to_builtins(value)


def lift_zoned(text: str, purpose: Purpose) -> datetime:
    """Read a time in a named zone. Raises msgspec.ValidationError."""
    try:
        return read_zoned(text, needs_zone=purpose.is_text)
    except (ValueError, LookupError, OSError, OverflowError):
        raise msgspec.ValidationError(
            f"{text!r:.100} is not a time in a known time zone; the package tzdata has all names"
        ) from None


def lift_folded(value: Any) -> Any:
    """Give a decoded time without a zone its `fold` back."""
    return value.replace(fold=1) if type(value) is Real.datetime and value.tzinfo is None else value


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
