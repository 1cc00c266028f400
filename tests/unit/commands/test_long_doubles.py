"""The sums of INCRBYFLOAT. The oracle is exact arithmetic on fractions."""

import random
from fractions import Fraction

import pytest

from pyraft_fast._commands.data.longdouble import add, parse
from pyraft_fast.errors import CommandError


def rounded(value: Fraction) -> Fraction:
    size = abs(value)
    unit = Fraction(2) ** (size.numerator.bit_length() - size.denominator.bit_length() - 64)
    unit *= 2 if size >= unit * 2**64 else 1
    return round(value / unit) * unit


def random_number(rng: random.Random) -> str:
    digits = rng.choice((rng.getrandbits(rng.randint(1, 90)), 2**64 + rng.randint(-3, 3), 5))
    return f"{rng.choice(('', '-'))}{digits}{rng.choice(('', '.5', f'e{rng.randint(-45, 9)}'))}"


def test_sums_are_rounded_to_64_bits_and_then_to_17_places() -> None:
    rng = random.Random(1)
    for _ in range(2000):
        one, other = random_number(rng), random_number(rng)
        exact = rounded(rounded(Fraction(one)) + rounded(Fraction(other)))
        assert Fraction(add(parse(one), parse(other))) == round(exact, 17), (one, other)


def test_the_largest_numbers_are_printed_whole_or_refused() -> None:
    printed = add(parse("-1e4932"), parse("1"))
    assert len(printed) == 4934 and printed.startswith("-1000000000000000000")
    with pytest.raises(CommandError, match="NaN or Infinity"):
        add(parse("1e4932"), parse("1e4932"))
