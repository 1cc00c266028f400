"""The pieces of msgpack, against msgspec and the log's own decoder."""

import random
import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
from msgspec.msgpack import Ext, decode, encode

from pyraft_fast._native._entry import KIND_COMMANDS, CommandDecoder, packb, seal, unpackb
from pyraft_fast._native._msgpack import is_decimal, new_reader, new_writer, pick, shared_length
from pyraft_fast.machines._values.data.plain import encode_as_answer
from pyraft_fast.protocol._plain import PackedArgument, pack_plain, unpack_plain, unpack_words

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
EDGES = [2**bits + step for bits in (0, 4, 5, 7, 8, 15, 16, 31, 32, 34, 62) for step in (-1, 0, 1)]
SIZES = [size for size in EDGES if size < 2**17]
VALUES = {
    "numbers": [*EDGES, *(-number for number in EDGES), 2**64 - 1, -0.0, 0.1, float("nan")],
    "others": [
        None,
        True,
        False,
        Decimal("1.50"),
        datetime.min,
        Ext(-1, (1 << 34).to_bytes(8, "big")),
    ],
    "sized": [unit * size for unit in ("a", "é", b"a", [1]) for size in SIZES],
    "extensions": [Ext(1, bytes(size)) for size in (*SIZES, 4, 8)],
    "texts": ["a" * before + "é" + "a" * after for before in range(20) for after in range(20)],
    "days": [EPOCH + timedelta(day, day * 37 % 86400, day % 3) for day in range(-9, 200_000, 13)],
    "seconds": [EPOCH + timedelta(seconds=second) for second in EDGES[:-3]],
}


@pytest.mark.parametrize("value", [True, False, None, 1, 0.5, Decimal("1.50"), EPOCH])
def test_a_plain_writer_spells_values_as_an_answer_does(value):
    out = new_writer(encode_as_answer, True)
    out.put(value)
    assert out.finish() == encode_as_answer(value)


@pytest.mark.parametrize("name", VALUES)
def test_values_are_converted_as_msgspec_does(name):
    values = VALUES[name]
    out = new_writer(encode, False)
    out.begin_array(len(values))
    for value in values:
        out.put(value)
    assert out.finish() == encode(values)

    source = new_reader(out.finish(), decode)
    taken = [source.take() for _ in range(source.begin_array())]
    source.finish()
    expected = decode(out.finish())
    assert taken == expected if name == "extensions" else repr(taken) == repr(expected)


def test_pick_looks_only_at_the_keys_of_the_outer_map():
    row = encode({"a": {"c": 1}, "b": "c", "c": [2], "d": None})
    assert decode(pick(row, (encode("b"), encode("c")))) == {"b": "c", "c": [2]}
    assert pick(row, (encode("c"), encode("b"))) is None
    assert pick(encode(["c", 1]), (encode("c"),)) is None
    assert all(pick(row[:size], (encode("d"),)) is None for size in range(len(row)))


@pytest.mark.parametrize(
    "odd", [(1,), {1.5: 1}, {None: 1}, 2**70, "\udcff", eval("[" * 20 + "]" * 20)], ids=ascii
)
def test_an_argument_stays_packed_unless_the_log_has_to_judge_it(odd):
    usual = {"lines": [{"item": "é😀", 1: b"\xff", "price": -1.5, "note": None}]}
    name, packed, decoded = unpack_words(pack_plain(["add", usual, [odd]]), 1)
    assert type(packed) is PackedArgument
    assert decoded == [odd]
    assert packb([name, packed]) == packb(["add", usual])


def test_a_node_finds_its_own_calls_without_decoding_their_arguments():
    payload = b"".join(packb([0, "add", number, [{"n": number}]]) for number in range(3))
    source = CommandDecoder(seal(KIND_COMMANDS, 0, 0, 0, 0, 0, 0, 3, payload))
    source.skip(2)
    [(_, [name, number, lines])] = source.take_calls(1, PackedArgument)
    assert (name, number, lines.data) == ("add", 2, packb([{"n": 2}]))


def test_no_bytes_of_a_caller_make_a_log_entry_unreadable():
    """A packed argument goes into the log as the caller sent it. If we accept a damaged one, the
    log's decoder must read the same value from it as `unpack_plain` does."""
    rng = random.Random(1)
    whole = pack_plain([[{"item": "pén", "n": [300, -70000, 1.5, None], 5: b"xy"}] * 2])
    kept = 0
    for _ in range(20_000):
        damaged = bytearray(whole)
        at = rng.randrange(1, len(damaged))
        damaged[at : at + rng.randrange(3)] = rng.randbytes(rng.randrange(3))
        try:
            words = unpack_words(bytes(damaged), 1)
        except ValueError, TypeError:
            continue
        if type(words[0]) is PackedArgument:
            kept += 1
            assert repr(unpackb(packb(words))) == repr(unpack_plain(damaged))
    assert kept > 1000


def test_decimals_are_recognized():
    """The oracle is a regular expression for the same grammar."""
    rng = random.Random(1)
    pattern = re.compile(r"-?([0-9]+(\.[0-9]+)?(E[+-][0-9]{1,9})?|Infinity)")
    pieces = ["-", "1", "23456", "7890", ".", "E+", "E-", "E", "Infinity", "NaN", "\0", "٣"]
    for _ in range(10_000):
        text = "".join(rng.choices(pieces, k=rng.randrange(6)))
        assert is_decimal(text) == bool(pattern.fullmatch(text)), text


@pytest.mark.parametrize("size", [0, 1, 63, 64, 65, 200])
def test_shared_length(size):
    assert shared_length(b"x" + b"a" * size + b"b" * 99, 1, b"a" * size + b"c" * 99, 0) == size
    assert shared_length(b"a" * size, 0, b"xy" + b"a" * 300, 2) == size
