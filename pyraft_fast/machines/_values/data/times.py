"""Keeps the zones of times, which msgpack would replace with UTC.

A meeting at 09:00 in Europe/Paris must come back in that zone, or adding a week to it would go
wrong when summer time ends. So such a datetime is stored as text that ends with its zone and its
`fold`, as in "[Europe/Paris 0]". One with only an offset is usually stored as RFC 3339 text.

Users' tests may run under freezegun, which replaces `datetime` and `date` in every module,
including this one. `Real` holds the true classes.
"""

from datetime import UTC, date, datetime, time
from typing import Any
from zoneinfo import ZoneInfo

import msgspec

from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.protocol._zoned_times import MissingZone, Real, read_zoned, zoned_text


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
        return value.astimezone(UTC)
    return msgspec.to_builtins(value)


def lift_zoned(text: str, purpose: Purpose) -> datetime:
    """Read a time in a named zone. Raises msgspec.ValidationError."""
    try:
        # A Redis client must name a zone that we know. Other data must load even if we lack it.
        return read_zoned(text, needs_zone=purpose.call.is_text)
    except ValueError, OverflowError:
        raise msgspec.ValidationError(
            f"{text!r:.100} is not a time such as 2027-01-31T10:00:00+01:00[Europe/Paris 0], "
            "with a 0 after the name of its zone"
        ) from None
    except LookupError, OSError:
        raise msgspec.ValidationError(
            f"{text!r:.100} is not a time in a known time zone; the package tzdata has all names"
        ) from None


def lift_folded(value: Any) -> Any:
    """Set `fold=1` on a naive datetime. Any other value stays as it is.

    Such a time is the second of the two that look alike when summer time ends. The scalar
    codec marks it with a lowercase "t" in its text, and calls this when it reads that mark.
    """
    return value.replace(fold=1) if type(value) is Real.datetime and value.tzinfo is None else value


def check_time(value: time) -> None:
    """Refuse a time of day in a zone such as Europe/Paris, whose offset depends on the date."""
    if value.tzinfo is not None and value.utcoffset() is None:
        raise TypeError(f"{value!r} would come back without its zone: store that in its own field")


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


def real_class(hint: Any) -> Any:
    """Return the true class for freezegun's `datetime` or `date`. Other hints stay as they are."""
    if hint is datetime:
        return Real.datetime
    return Real.date if hint is date else hint
