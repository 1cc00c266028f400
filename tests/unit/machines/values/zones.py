"""Times in zones of different kinds."""

from datetime import datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo


class Seasonal(tzinfo):
    """A zone with summer time, like those of dateutil and pytz."""

    def utcoffset(self, when: datetime | None) -> timedelta | None:
        return None if when is None else timedelta(hours=2 if 3 < when.month < 11 else 1)

    def dst(self, when: datetime | None) -> None:
        return None

    def tzname(self, when: datetime | None) -> str:
        return "Seasonal"


def at(zone: tzinfo) -> datetime:
    return datetime(2026, 3, 1, 9, tzinfo=zone)


BERLIN = at(ZoneInfo("Europe/Berlin"))
