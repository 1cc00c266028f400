"""Keeps a repair from changing what kind of time a field holds.

The type `datetime` takes three kinds: naive times, those with an offset, and those in a named zone.
A program uses one of them in each field, and raises TypeError or misses summer time with another.
Its annotations do not say which, so we go by the times that it has stored.
"""

from collections import defaultdict
from collections.abc import Iterable
from datetime import datetime, time
from enum import IntEnum
from typing import Any

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.class_changes.walk import values_in
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._values.data.times import has_named_zone
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.protocol._zoned_times import zoned_text

type Times = dict[str, list[datetime | time]]  # by path


class Zone(IntEnum):
    """How much a time says about its zone."""

    NONE = 0
    OFFSET = 1
    NAMED = 2


def _zone_of(value: datetime | time) -> Zone:
    if value.tzinfo is None:
        return Zone.NONE
    return Zone.NAMED if isinstance(value, datetime) and has_named_zone(value) else Zone.OFFSET


def times_in(form: ValueType, items: Iterable[Any]) -> Times:
    """Collect the times in stored items. Those that are absent or unreadable have none."""
    found: Times = defaultdict(list)
    for stored in items:
        if type(stored) is bytes and not form.is_simple and form.can_fetch(stored):
            for path, value in values_in(form.codec, decode(stored), form.fetch(stored)):
                if isinstance(value, datetime | time):
                    found[path].append(value)
    return found


def check_zones(new: Times, replaced: Times, others: Times) -> None:
    """Raise CommandError, with the spelling to use, for a `new` time of the wrong kind.

    It must say as much about its zone as those that it replaces, or else as those of other items.
    It may say more, so that a damaged item can be corrected, unless all known times are naive.
    """
    for path, values in new.items():
        own, rest = replaced.get(path, []), others.get(path, [])
        if not (own or rest):
            continue
        model = min(own or rest, key=_zone_of)
        are_all_naive = rest and not any(map(_zone_of, [*own, *rest]))
        for value in values:
            where = f"{value.isoformat()} in {path}" if path else value.isoformat()
            if _zone_of(value) < _zone_of(model):
                lacking = "zone name" if _zone_of(value) else "time zone"
                raise CommandError(
                    f"{where} lacks the {lacking} that the stored times have; if you mean "
                    f"theirs, write {_in_zone_of(model, value)}"
                )
            if are_all_naive and _zone_of(value):
                raise CommandError(
                    f"{where} has a time zone, unlike the stored times; write "
                    f"{value.replace(tzinfo=None).isoformat()}"
                )


def _in_zone_of(model: datetime | time, value: datetime | time) -> str:
    if isinstance(value, datetime) and value.tzinfo is not None:
        value = value.astimezone(model.tzinfo)
    else:
        value = value.replace(tzinfo=model.tzinfo)
    key = getattr(model.tzinfo, "key", None)
    return zoned_text(value, key) if key and isinstance(value, datetime) else value.isoformat()
