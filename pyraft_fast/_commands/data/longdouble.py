"""C's 80-bit `long double`, emulated exactly so that INCRBYFLOAT is the same on every machine.

Redis parses both numbers as long doubles, adds them, and prints 17 decimal places without trailing
zeros. Here a value is a pair of integers, and stands for mantissa * 2 ** exponent.
"""

import re
from decimal import Decimal, InvalidOperation
from typing import Final

from pyraft_fast._store.words import FLOAT_CHARS_MAX, NOT_FLOAT, natural
from pyraft_fast.errors import CommandError

INFINITE: Final = "increment would produce NaN or Infinity"
_MANTISSA_BITS: Final = 64
_EXPONENT_MAX: Final = 4932  # decimal exponent of the largest long double
_EXPONENT2_MIN: Final = -16446  # binary exponents, for a mantissa from 1/2 to 1
_EXPONENT2_MAX: Final = 16384
_POWER_DIGITS_MAX: Final = 6
_HEXADECIMAL: Final = re.compile(
    r"(?P<sign>[-+]?)0x(?P<digits>[\da-f]*)(\.(?P<part>[\da-f]*))?(p(?P<power>[-+]?\d+))?",
    re.ASCII | re.IGNORECASE,
)
_PLACES: Final = 17
_SCALE: Final = 10**_PLACES
_PRINTED_DIGITS: Final = 4000  # Python refuses to print more than 4300 at once
_PRINTED_END: Final[int] = pow(10, _PRINTED_DIGITS)

LongDouble = tuple[int, int]


def parse(word: object, error: str = NOT_FLOAT, infinite: str = INFINITE) -> LongDouble:
    """Parse a long double. Raises CommandError(error) for NaN or invalid input."""
    if type(word) is int or type(word) is float:
        word = repr(word)
    if type(word) is not str or len(word) >= FLOAT_CHARS_MAX or not word.isascii() or "_" in word:
        raise CommandError(error)
    whole = natural(word)
    if whole >= 0:
        return whole, 0
    if word != word.strip() or not word:
        raise CommandError(error)
    hexadecimal = _HEXADECIMAL.fullmatch(word) if "x" in word or "X" in word else None
    if hexadecimal is not None:
        return _of_hexadecimal(hexadecimal, error)
    try:
        value = Decimal(word)
    except InvalidOperation:
        raise CommandError(error) from None
    if not value.is_finite():
        raise CommandError(error if value.is_nan() else infinite)
    if value and not -_EXPONENT_MAX - 18 <= value.adjusted() <= _EXPONENT_MAX:
        raise CommandError(error)
    top, bottom = value.as_integer_ratio()
    return _quotient(top, bottom)


def _of_hexadecimal(found: re.Match[str], error: str) -> LongDouble:
    """Parse a hexadecimal long double. Raises CommandError(error) if it is out of range."""
    digits, part, power = found["digits"], found["part"] or "", found["power"] or ""
    digits += part
    if not digits:
        raise CommandError(error)
    value = int(digits, 16)
    if not value:
        return 0, 0
    size = power.lstrip("-+0") or "0"
    if len(size) > _POWER_DIGITS_MAX:
        raise CommandError(error)
    exponent = (-int(size) if power[:1] == "-" else int(size)) - 4 * len(part)
    if not _EXPONENT2_MIN < exponent + value.bit_length() <= _EXPONENT2_MAX:
        raise CommandError(error)
    return _rounded(-value if found["sign"] == "-" else value, exponent)


def _quotient(top: int, bottom: int) -> LongDouble:
    """The long double that is nearest to a fraction."""
    if bottom & (bottom - 1) == 0:  # a power of two
        return _rounded(top, 1 - bottom.bit_length())
    # Rounding needs two more bits, and then one that says that the division has left a rest.
    shift = max(0, _MANTISSA_BITS + 2 + bottom.bit_length() - top.bit_length())
    return _rounded(((top << shift) // bottom) << 1 | 1, -shift - 1)


def _rounded(mantissa: int, exponent: int) -> LongDouble:
    """Round to the nearest long double. Raises CommandError on overflow."""
    surplus = mantissa.bit_length() - _MANTISSA_BITS
    if surplus > 0:
        mantissa, exponent = _halved(mantissa, surplus), exponent + surplus
    if mantissa and mantissa.bit_length() + exponent > _EXPONENT2_MAX:
        raise CommandError(INFINITE)
    return mantissa, exponent


def _halved(value: int, times: int) -> int:
    """Halve an integer at least once, and round the result. Ties go to the even one."""
    return (value + (1 << (times - 1)) - 1 + (value >> times & 1)) >> times


def add(one: LongDouble, other: LongDouble) -> str:
    """The sum as Redis prints it, with 17 decimal places and without trailing zeros."""
    lowest = min(one[1], other[1])
    total = (one[0] << (one[1] - lowest)) + (other[0] << (other[1] - lowest))
    mantissa, exponent = _rounded(total, lowest)
    if exponent >= 0:
        return _decimal(mantissa << exponent)

    scaled = _halved(mantissa * _SCALE, -exponent)
    digits = str(abs(scaled)).zfill(_PLACES + 1)
    whole, part = digits[:-_PLACES], digits[-_PLACES:].rstrip("0")
    sign = "-" if scaled < 0 else ""
    return f"{sign}{whole}.{part}" if part else sign + whole


def _decimal(whole: int) -> str:
    """`str` of an integer that may have thousands of digits."""
    if abs(whole) < _PRINTED_END:
        return str(whole)
    high, low = divmod(abs(whole), _PRINTED_END)
    return str(-high if whole < 0 else high) + str(low).zfill(_PRINTED_DIGITS)
