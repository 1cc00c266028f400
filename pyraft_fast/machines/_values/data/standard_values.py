"""Reduces a scalar to an equal one in its standard class or spelling.

msgspec refuses instances of most subclasses, such as numpy's float64, although programs pass them
for a `float`. `standard` copies such a value to its standard class, if that loses nothing.
"""

from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

from pyraft_fast.protocol._zoned_times import Real


def _copy_datetime(value: Any) -> Any:
    real = Real.datetime
    return real.combine(real.date(value), real.timetz(value))


# How to copy an instance of a subclass, without asking its own `__str__` or `__float__`. The first
# match wins, so `datetime` must come before its base class `date`.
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
        # These letters stand for booleans, signed and unsigned integers, floats, bytes and strings.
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


def without_zeros(value: Decimal) -> Decimal:
    """Strip trailing zeros, so that equal decimals look alike. `normalize` would also round."""
    sign, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):  # infinity or NaN
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)
