"""The msgpack package behind `serialization` takes and gives exactly what the log's codec does."""

import tracemalloc
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator
from enum import IntEnum
from itertools import product
from random import Random
from typing import Any

import msgpack
import pytest

from pyraft_fast._base import serialization
from pyraft_fast._base.limits import NESTING_MAX
from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._native import _entry
from pyraft_fast.errors import CommandError, ProtocolError


class Number(IntEnum):
    SEVEN = 7


class ListLike:
    __raft_list__ = True

    def __init__(self, items: list[Any]) -> None:
        self.items = items

    def __iter__(self) -> Iterator[Any]:
        return iter(self.items)


EDGES = [
    sign * 2**bits + step
    for bits in (5, 7, 8, 15, 16, 31, 32, 63, 64)
    for sign in (1, -1)
    for step in (-1, 0)
]
ODD = [
    None, True, False, 0.1, -0.0, float("nan"), float("inf"), Number.SEVEN, "é€", "\ud800", (1,),
    bytearray(b"a"), memoryview(b"a"), {1}, 1j, msgpack.Timestamp(1), msgpack.ExtType(1, b"a"),
]  # fmt: skip


def random_scalar(rng: Random) -> Any:
    data = rng.randbytes(rng.choice([0, 1, 3, 31, 32, 255, 256]))
    text = data.decode("utf-8", "surrogateescape")
    return rng.choice([data, text, text, rng.choice(EDGES), rng.choice(EDGES), rng.choice(ODD)])


def random_value(rng: Random, depth: int = 0) -> Any:
    if rng.random() < depth / 2.5:
        return random_scalar(rng)
    items = [random_value(rng, depth + 1) for _ in range(rng.choice([0, 1, 2, 3, 16 >> 4 * depth]))]
    kind = rng.choice([list, tuple, deque, ListLike, dict, OrderedDict])
    if not issubclass(kind, dict):
        return kind(items)
    keys = (random_scalar(rng) for _ in items)
    pairs = zip(keys, items, strict=True)
    return kind((key, item) for key, item in pairs if not isinstance(key, set | bytearray))


def outcome(function: Callable[[Any], Any], given: Any) -> object:
    try:
        return repr(function(given))
    except (CommandError, ProtocolError) as error:
        return type(error)


def test_random_values_and_damaged_bytes_have_the_same_outcome_in_both_codecs() -> None:
    """The oracle is the log's compiled codec. Both must give the same result or the same kind of
    error."""
    rng, encoded, decoded = Random(48), 0, 0
    for _ in range(1500):
        value = random_value(rng)
        expected = outcome(_entry.packb, value)
        assert outcome(packb, value) == expected, value
        if expected is CommandError:
            continue
        encoded += 1
        data = packb(value)
        assert repr(unpackb(memoryview(data))) == repr(_entry.unpackb(data))
        at = rng.randrange(len(data))
        for bad in (data[:at], data + b"\0", data[:at] + rng.randbytes(1) + data[at + 1 :]):
            expected = outcome(_entry.unpackb, bad)
            assert outcome(unpackb, bad) == expected, bad
            decoded += expected is not ProtocolError
    assert 500 < encoded < 1400 and decoded > 100


def test_every_first_byte_has_the_same_outcome_in_both_codecs() -> None:
    for first, size in product(range(256), (0, 1, 2, 3, 4, 8, 16)):
        for rest in (bytes(size), b"\xff" + bytes(size), b"\x04\xff" + bytes(size)):
            for data in (bytes([first]) + rest, b"\x81" + bytes([first]) + rest):
                assert outcome(unpackb, data) == outcome(_entry.unpackb, data), data


@pytest.mark.parametrize("wrap", [lambda value: [value], lambda value: {1: value}])
def test_nesting_is_limited(wrap: Callable[[Any], Any]) -> None:
    value: Any = 1
    for _ in range(NESTING_MAX):
        value = wrap(value)
    assert unpackb(packb(value)) == value
    with pytest.raises(CommandError, match="deeper"):
        packb(wrap(value))
    for data in (msgpack.packb(wrap(value)), b"\x91" * 100_000 + b"\x01"):
        with pytest.raises(ProtocolError):
            unpackb(data)


def test_size_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serialization, "RECORD_BYTES_MAX", 100)
    assert len(packb(bytes(98))) == 100
    with pytest.raises(CommandError, match="at most 100 bytes"):
        packb(bytes(99))


@pytest.mark.allocations
def test_claimed_lengths_allocate_nothing() -> None:
    data = (b"\xdc\xc0\x00" * 1000).ljust(60_000, b"\x01")
    tracemalloc.start()
    try:
        with pytest.raises(ProtocolError):
            unpackb(data)
        assert tracemalloc.get_traced_memory()[1] < 10 * len(data)
    finally:
        tracemalloc.stop()
