"""Bit operations on strings. The oracles are texts of ones and zeros, and Python's integers."""

import operator
import random
from functools import reduce

import pytest

from pyraft_fast._native._bits import combine, count_bits, field_patch, find_bit, read_field


def digits_of(data: bytes) -> str:
    return "".join(f"{byte:08b}" for byte in data)


def random_string(rng: random.Random) -> bytes:
    pieces = (b"\0" * rng.randrange(40), b"\xff" * rng.randrange(40), rng.randbytes(70), b"\x10")
    return b"".join(rng.choices(pieces, k=rng.randint(1, 5))) + b"\1"


def test_bits_are_counted_and_found_in_any_span() -> None:
    rng = random.Random(1)
    for _ in range(1000):
        data = random_string(rng)
        digits = digits_of(data)
        start, stop = sorted(rng.sample(range(len(digits) + 1), 2))
        assert count_bits(data, start, stop) == digits.count("1", start, stop)
        assert find_bit(data, True, start, stop) == digits.find("1", start, stop)
        assert find_bit(data, False, start, stop) == digits.find("0", start, stop)


def test_a_span_outside_the_string_is_refused() -> None:
    for start, stop in ((-1, 3), (3, 3), (0, 9)):
        with pytest.raises(IndexError):
            count_bits(b"a", start, stop)


def test_fields_may_reach_past_the_end() -> None:
    rng = random.Random(1)
    for _ in range(1000):
        data, start, width = rng.randbytes(10), rng.randrange(100), rng.randint(1, 64)
        digits, stop, value = digits_of(data + bytes(20)), start + width, rng.getrandbits(width)
        assert read_field(data, start, width) == int(digits[start:stop], 2)
        changed = f"{digits[:start]}{value:0{width}b}{digits[stop:]}"
        wanted = changed[start // 8 * 8 : (stop + 7) // 8 * 8]
        assert digits_of(field_patch(data, start, width, value)) == wanted


@pytest.mark.parametrize(
    ("name", "function"), [("AND", operator.and_), ("OR", operator.or_), ("XOR", operator.xor)]
)
def test_shorter_strings_are_combined_as_if_zeros_followed(name: str, function) -> None:
    rng = random.Random(1)
    for _ in range(200):
        strings = [random_string(rng) for _ in range(rng.randint(1, 3))]
        size = max(map(len, strings))
        wanted = reduce(function, (int.from_bytes(string, "little") for string in strings))
        assert combine(name, strings, size) == wanted.to_bytes(size, "little")
