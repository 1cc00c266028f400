"""Helps the scalar codecs with the values that msgspec alone would refuse or change.

- An instance of a subclass, such as numpy's float64, is copied to its standard class.
- A datetime keeps its zone, which msgpack would replace with UTC.
- A member of another version of an enum is translated by its name.
- Equal decimals, such as 1.5 and 1.50, get one spelling for use as keys.

Users' tests may run under freezegun, which replaces `datetime` and `date` in every module,
including this one. `Real` holds the true classes.
"""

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
    """Return the true class for freezegun's `datetime` or `date`. Other hints stay as they are."""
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

    # A codec lowers our result again, and would recurse forever if the copy were no standard value.
    return plain if type(plain) in STANDARD else value


def _standard_copy(value: Any) -> Any:
    if type(value).__module__ == "numpy" and getattr(value, "shape", None) == ():
        # These kinds are booleans, signed and unsigned integers, floats, bytes and strings.
        return value.item() if value.dtype.kind in "biufSU" else value
    for base, copy in STANDARD_COPIES.items():
        if isinstance(value, base):
            plain = copy(value)

            # The copy must be equal, or NaN. That of a pandas `Timestamp` may have lost
            # nanoseconds.
            is_equal = value == plain or plain != plain
            return plain if is_equal and not _adds_data(value, base) else value
    return value


def _adds_data(value: Any, base: type) -> bool:
    """Whether an instance of a subclass has attributes, which a copy as `base` would lose."""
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
        # Only a fixed offset is known without a date. A `MissingZone` stands in for a named zone
        # that this host's time zone database lacks.
        return isinstance(zone, MissingZone) or zone.utcoffset(None) is None
    except Exception:  # a program's own class may count on getting a date
        return True


def lower_datetime(value: datetime, purpose: Purpose) -> Any:
    """Return the data of a datetime that has a zone, keeping as much of the zone as possible.

    That is its name if the purpose allows it, and otherwise its offset. Keys are moved to UTC, so
    that equal instants give equal keys.
    """
    zone = value.tzinfo
    if purpose.has_zones and isinstance(zone, (ZoneInfo, MissingZone)) and zone.key:
        # Release 0.6 expects the local time and the zone's name, without an offset.
        clock = value.replace(tzinfo=None) if purpose.is_legacy else value
        return zoned_text(clock, zone.key)

    offset = value.utcoffset()
    # An offset survives only in RFC 3339 text. Zero needs no text, and one with seconds does not
    # fit that format, so those times are left to msgpack, as instants in UTC.
    if purpose.is_key or not offset or offset.total_seconds() % 60:
        return value.astimezone(timezone.utc)
    return msgspec.to_builtins(value)


def lift_zoned(text: str, purpose: Purpose) -> datetime:
    """Read a time in a named zone. Raises msgspec.ValidationError."""
    try:
        # A Redis client must name a zone that we know. Other data must load even if we lack it.
        return read_zoned(text, needs_zone=purpose.is_text)
    except (ValueError, LookupError, OSError, OverflowError):
        raise msgspec.ValidationError(
            f"{text!r:.100} is not a time in a known time zone; the package tzdata has all names"
        ) from None


def lift_folded(value: Any) -> Any:
    """Set `fold=1` on a naive datetime whose text was marked as folded.

    Such a time is the second of the two that look alike when summer time ends.
    """
    return value.replace(fold=1) if type(value) is Real.datetime and value.tzinfo is None else value


def check_time(value: time) -> None:
    """Refuse a time of day in a zone such as Europe/Paris, whose offset depends on the date."""
    if value.tzinfo is not None and value.utcoffset() is None:
        raise TypeError(f"{value!r} would come back without its zone: store that in its own field")


def own_member(value: Enum, classes: Iterable[Any]) -> Enum:
    """Translate a member of another enum to one of the enums among `classes`.

    This happens when a migration stores `v1.State.PAID` in a field of type `v2.State`. Members are
    stored by value, but `auto()` may have renumbered them, so we match by name.

    If no name matches, `value` is returned, and will be read as the member that has its value. That
    is right only for a renamed member, so we raise TypeError if the value belongs to an unrelated
    one. If no member has the value, it is left to the caller to refuse it.
    """
    names = type(value).__members__
    for member in (m for cls in classes if issubclass(cls, Enum) for m in cls.__members__.values()):
        cls = type(member)
        if value.name in cls.__members__:
            return cast(Enum, cls[value.name])

        # A combination such as READ | WRITE is translated flag by flag.
        if issubclass(cls, Flag) and value.name not in names and (parts := members_of(value)):
            bits = value.value - sum(part.value for part in parts)  # those without a name
            return cls(bits | sum(own_member(part, [cls]).value for part in parts))

        # `member` may be `value` under a new name only if the old enum has no member of that name.
        # The enums must also be related: they share their own name or that of a member, or the two
        # members are equal, as those of two `IntEnum`s can be.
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
    """Strip trailing zeros, so that equal decimals look alike. `normalize` would also round."""
    sign, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):  # infinity or NaN
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)
