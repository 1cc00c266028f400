"""C's 80-bit `long double`, emulated exactly so that INCRBYFLOAT is the same on every machine.

Redis parses both numbers as long doubles, adds them, and prints 17 decimal places without trailing
zeros. Here values are `Fraction`s rounded to a 64-bit mantissa.
"""

import re
from decimal import Decimal, InvalidOperation
from fractions import Fraction
from typing import Final

from pyraft_fast._store.words import FLOAT_CHARS_MAX, NOT_FLOAT
from pyraft_fast.errors import CommandError

INFINITE: Final = "increment would produce NaN or Infinity"
_MANTISSA_BITS: Final = 64
_EXPONENT_MAX: Final = 4932  # decimal exponent of the largest long double
_EXPONENT2_MIN, _EXPONENT2_MAX = -16446, 16384  # binary exponents, for a mantissa from 1/2 to 1
_POWER_DIGITS_MAX: Final = 6
_HEXADECIMAL: Final = re.compile(
    r"(?P<sign>[-+]?)0x(?P<digits>[\da-f]*)(\.(?P<part>[\da-f]*))?(p(?P<power>[-+]?\d+))?",
    re.ASCII | re.IGNORECASE,
)
_LARGEST: Final = Fraction((2**64 - 1) * 2 ** (16383 - 63))
_SCALE: Final = 10**17


def parse(word: object, error: str = NOT_FLOAT, infinite: str = INFINITE) -> Fraction:
    """Parse a long double. Raises CommandError(error) for NaN or invalid input."""
    if type(word) is int or type(word) is float:
        word = repr(word)
    if type(word) is not str or len(word) >= FLOAT_CHARS_MAX or not word.isascii() or "_" in word:
        raise CommandError(error)
    if word != word.strip() or not word:
        raise CommandError(error)
    hexadecimal = _HEXADECIMAL.fullmatch(word)
    if hexadecimal is not None:
        return _of_hexadecimal(hexadecimal, error)
    try:
        value = Decimal(word)
    except InvalidOperation:
        raise CommandError(error) from None
    if value.is_nan():
        raise CommandError(error)
    if value.is_infinite():
        raise CommandError(infinite)
    if value and not -_EXPONENT_MAX - 18 <= value.adjusted() <= _EXPONENT_MAX:
        raise CommandError(error)
    return rounded(Fraction(value))


def _of_hexadecimal(found: re.Match[str], error: str) -> Fraction:
    """Parse a hexadecimal long double. Raises CommandError(error) if it is out of range."""
    digits, part, power = found["digits"], found["part"] or "", found["power"] or ""
    digits += part
    if not digits:
        raise CommandError(error)
    value = int(digits, 16)
    if not value:
        return Fraction(0)
    size = power.lstrip("-+0") or "0"
    if len(size) > _POWER_DIGITS_MAX:
        raise CommandError(error)
    exponent = (-int(size) if power[:1] == "-" else int(size)) - 4 * len(part)
    if not _EXPONENT2_MIN < exponent + value.bit_length() <= _EXPONENT2_MAX:
        raise CommandError(error)
    return rounded(Fraction(-value if found["sign"] == "-" else value) * Fraction(2) ** exponent)


def rounded(value: Fraction) -> Fraction:
    """Round to the nearest long double, ties to even. Raises CommandError on overflow."""
    if not value:
        return value
    top, bottom = abs(value.numerator), value.denominator
    shift = top.bit_length() - bottom.bit_length() - _MANTISSA_BITS
    unit = Fraction(2) ** shift
    if round(abs(value) / unit) >= 2**_MANTISSA_BITS:
        unit *= 2
    result = round(value / unit) * unit
    if abs(result) > _LARGEST:
        raise CommandError(INFINITE)
    return result


def add(old: object, increment: object, old_error: str = NOT_FLOAT) -> str:
    """The sum of two words as Redis prints it."""
    return show(rounded(parse(old, old_error) + parse(increment)))


def show(value: Fraction) -> str:
    """Format with 17 decimal places, without trailing zeros."""
    scaled = round(value * _SCALE)
    whole, part = divmod(abs(scaled), _SCALE)
    sign = "-" if scaled < 0 else ""
    digits = _decimal(whole)
    return f"{sign}{digits}.{part:017d}".rstrip("0") if part else sign + digits


def _decimal(whole: int) -> str:
    """`str` of an integer of any length; Python limits the plain call to 4300 digits."""
    if whole < 10**4000:
        return str(whole)
    high, low = divmod(whole, 10**4000)
    return f"{high}{low:04000d}"
