"""The stored text of a time with its zone and its `fold`, which ISO 8601 alone would lose."""

from dataclasses import dataclass
from datetime import date, datetime, timedelta, tzinfo
from typing import Final
from zoneinfo import ZoneInfo

# In place of the "T" in a time without a zone whose `fold` is 1, as `datetime.now()` gives when
# summer time ends. RFC 3339 allows it, so earlier releases read the same time without its fold.
FOLDED: Final = "t"


class Real:
    """While time is frozen, freezegun replaces these classes among the globals of every module."""

    datetime = datetime
    date = date


@dataclass(frozen=True)
class MissingZone(tzinfo):
    """Stands in for a zone that this host lacks, so that a time keeps its instant and that name."""

    key: str = ""
    offset: timedelta = timedelta(0)

    def utcoffset(self, when: datetime | None) -> timedelta:
        return self.offset

    def dst(self, when: datetime | None) -> timedelta:
        return timedelta(0)

    def tzname(self, when: datetime | None) -> str:
        return self.key


def zoned_text(value: datetime, zone_key: str) -> str:
    """For example "2026-10-25T02:30:00+01:00[Europe/Paris 1]", where 1 is the `fold`."""
    return f"{value.isoformat()}[{zone_key} {value.fold}]"


def read_zoned(text: str, needs_zone: bool) -> datetime:
    """The inverse of `zoned_text`. Raises ValueError, LookupError, OSError or OverflowError.

    A zone that this host lacks is an error if `needs_zone` is set, or if the text has no offset.
    Release 0.6 writes none.
    """
    clock, _, suffix = text[:-1].partition("[")
    key, _, fold = suffix.partition(" ")
    stored = Real.datetime.fromisoformat(clock)
    if fold != "0":
        stored = stored.replace(fold=int(fold))

    offset = stored.utcoffset()
    try:
        zone = ZoneInfo(key)
    except LookupError:
        if offset is None or needs_zone:
            raise
        return stored.replace(tzinfo=MissingZone(key, offset))

    local = Real.datetime.combine(stored, stored.time(), zone)  # `replace` is slower
    if offset is None or local.utcoffset() == offset:
        return local
    return stored.astimezone(zone)  # the zone's rules have changed since
