"""Refuses a value that would lose something when it is stored, or sent as an argument or answer.

The codecs call these functions if their `Purpose` has `is_exact`, and only for a doubtful value.
Examples are a value whose class is not the declared one, a datetime with an unusual zone, and a
record with extra attributes. `back` is what a value becomes when it is encoded and decoded.

A value may become its declared type if that keeps all of it. So a tuple may stand for a list, a
dict for a record, 1 for 1.0, and a text for the UUID that it spells. `Any` declares no type to
become, so there a value must come back equal.

A write that a handler calls runs again when its entry is replayed, and must succeed as it did then.
So nothing is refused in an entry below the agreement level EXACT_TYPES.

`differences` compares a value with `back`, and `loaded_attributes` tells which of a record's extra
attributes the program has changed.
"""

from collections.abc import Callable, Generator, Iterable, Mapping, Sized
from datetime import datetime
from decimal import Decimal
from numbers import Number
from typing import Any, Final

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store.rules import EXACT_TYPES, WHOLE_VALUES
from pyraft_fast.machines._values.data.plain import decode, encode, plain
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.losses import loaded_attributes
from pyraft_fast.machines._values.losses.differences import ABSENT, Change, Comparison, Difference
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import class_behaviour

# At level 12, a value's attributes are compared with at most this many that it was loaded with.
EARLIER_VALUES_MAX: Final = 1000
PLAIN_SCALARS: Final = (int, float, bool, bytes, type(None))
ZONE_ADVICE: Final = "declare datetime itself, and use zoneinfo.ZoneInfo(name) as its tzinfo"


class HasAttributes(Exception):
    """Interrupts the encoding of a record that has attributes besides its fields.

    The caller encodes the value again with `Purpose.compared`, and then calls `check_attributes`.
    """


class Loss(TypeError):
    """A value would not come back whole."""


def refuse(problem: str) -> None:
    """Raise Loss, unless an old entry is being applied."""
    if entry_allows(EXACT_TYPES):
        raise Loss(problem)


def check_untyped(value: Any, purpose: Purpose, keeps_tuples: bool) -> None:
    """Refuse an object in `Any` that is not plain data. The caller checks those inside it."""
    if isinstance(value, Mapping | list | bytearray | memoryview | TableKeys | TableValues):
        return
    if type(value) is tuple and (keeps_tuples or purpose.is_answer):
        return
    back: Any = []
    if not isinstance(value, tuple | set | frozenset):
        back = decode(encode(value if purpose.is_stored else plain(value)))
        if (back == value) is True or value != value:  # NaN equals nothing
            check_zone(value, back)
            return
    refuse(
        f"a {type(value).__name__} would come back as {_plain_name(back)}: declare its own type "
        "in place of Any, or convert it first"
    )


def check_converted(value: Any, back: Any, purpose: Purpose) -> None:
    """Refuse a scalar that has changed by becoming its declared type."""
    # A text is parsed. An argument may also be a number where a Redis client would send one.
    is_input = type(value) is str or (purpose.is_call and type(value) is int)
    if purpose.is_answer and type(back) in PLAIN_SCALARS:
        is_input = (back == value) is True  # 1 may become True, but "7" not 7
    if type(back) is float and isinstance(value, int | Decimal) and back != value:
        name = type(value).__name__
        refuse(f"this {name} would be rounded: declare {name} in place of float, or convert it")
    elif not is_input and Comparison(value, back).differences:
        check_zone(value, back)
        refuse(
            f"a {type(value).__name__} would come back as {type(back).__name__}: convert it first"
        )


def check_zone(value: Any, back: Any) -> None:
    """Refuse a datetime that comes back at the same instant, but without its zone."""
    if isinstance(value, datetime) and isinstance(back, datetime):
        for difference in Comparison(value, back).differences:
            if difference.change is Change.ZONE:
                refuse(f"a datetime would lose its time zone: {ZONE_ADVICE}")


def check_stand_in(given: type, declared: type) -> None:
    """Refuse a record of another class, unless its name shows that it is an earlier version."""
    if not class_behaviour.are_namesakes(given, declared):
        refuse(
            f"a {given.__name__} would come back as {declared.__name__}: convert it first, or "
            "declare a union of both"
        )


def check_undeclared(cls: type, names: Iterable[Any], purpose: Purpose) -> None:
    """Refuse the keys of a dict for which its record class has no fields."""
    if purpose.is_call and (class_behaviour.ignores_extras(cls) or not entry_allows(WHOLE_VALUES)):
        return
    for name in sorted(names, key=str):
        refuse(undeclared(cls, name))


def undeclared(cls: type, name: Any) -> str:
    """The problem with a key or a position for which a record class has no field."""
    return f"{cls.__name__} does not declare {name!r:.100}: declare it, or leave it out"


def check_attributes(value: Any, back: Any, load_before: Callable[[], Any] | None = None) -> None:
    """Refuse a value if an attribute that is not a field of its record would come back changed.

    The exception is an attribute that is still as it was loaded; see `loaded_attributes`.
    `load_before` loads the value as a write has fetched it, and serves only level 12.
    """
    comparison = Comparison(value, back)
    # A difference's `owner` is the class and the name of its attribute, like (Order, "total").
    changed = [one for one in comparison.differences if one.owner in comparison.attributes]
    if entry_allows(WHOLE_VALUES):
        lost = (one for one in changed if not loaded_attributes.is_as_loaded(one, comparison))
    else:
        lost = _lost_at_level_12(changed, comparison, load_before)
    for difference in lost:
        if difference.owner:
            cls, name = difference.owner
            refuse(
                f"{cls.__name__}.{name} is not a field, so its value would be lost: declare it as "
                "one, or compute it in a property or cached_property"
            )


def _lost_at_level_12(
    changed: list[Difference], comparison: Comparison, load_before: Callable[[], Any] | None
) -> Generator[Difference]:
    """Yield the differences that release 0.12 refuses. It trusts the hook of a new record."""
    # Two loads also show which attributes differ each time, such as the time of loading.
    earlier = Comparison(load_before(), load_before()) if load_before else Comparison(None, None)
    varying = {difference.owner for difference in earlier.differences}
    budget = EARLIER_VALUES_MAX
    for difference in changed:
        loaded = earlier.attributes.get(difference.owner, [])
        budget -= len(loaded)
        if loaded and budget >= 0:
            is_kept = any(comparison.matches(difference.given, other) for other in loaded)
        else:
            is_kept = _is_derived(difference)
        if not (is_kept or difference.owner in varying):
            yield difference


def _is_derived(difference: Difference) -> bool:
    """Whether a hook computes an attribute at each load."""
    _, owner, given, back, _ = difference
    if owner is None or back is ABSENT or not class_behaviour.has_hook(owner[0]):
        return False
    # A private attribute that comes back with its declared default has not been set by the hook.
    if models.is_model(owner[0]) and models.is_initial(*owner, back):
        return False
    is_empty = back is None or (isinstance(back, Sized) and not len(back))
    return given is ABSENT or not (is_empty or (isinstance(back, Number) and not back))


def _plain_name(back: Any) -> str:
    return "text" if type(back) is str else f"a {type(back).__name__}"
