"""The forms of times and decimals that msgspec alone would not bring back unchanged."""

from __future__ import annotations

from datetime import datetime, timezone
from decimal import Decimal
from typing import Any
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


def without_zeros(value: Decimal) -> Decimal:
    """The spelling that equal decimals share. `normalize` would round to 28 digits."""
    sign, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)
