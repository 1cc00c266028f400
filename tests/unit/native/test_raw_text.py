"""A raw text equals its str in every encoding, digest, comparison and length."""

from itertools import product
from random import Random

import pytest

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._keyspace import digest
from pyraft_fast._native._raw_text import RawText, make_raw
from pyraft_fast._native._resp import encode, encode_command
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import ProtocolError
from tests.support.long_words import BINARY
from tests.support.samples import sample

EDGES = b"\x00\x7f\x80\x8f\x90\x9f\xa0\xbf\xc0\xc1\xc2\xc3\xc4\xdf\xe0\xe1\xed\xef\xf0\xf1\xf4\xf5"
PIECES = [*map(raw, "a\xe9\u0100\u20ac\U0001f600"), b"\xff", b"\x80", b"\xc3", b"\xf0\x9f\x98"]


def test_it_counts_characters_as_python_does_at_any_position() -> None:
    for number, sequence in enumerate(product(EDGES, EDGES, b"a\x80\xbf\xc2", b"a\x80\xbf")):
        data = b"a" * (250 + number % 11) + bytes(sequence)
        assert len(RawText(data)) == len(text(data)), sequence


@pytest.mark.parametrize("seed", sample(2, range(20)))
def test_it_cannot_be_told_from_its_str(seed: int) -> None:
    """The oracle is the str that the same bytes decode to. Each function must give the same result
    for both."""
    rng = Random(seed)
    for count in (0, 300, 4096, 4097, 8192, 8193, 16384, 16385, 40_000) * 4:
        pieces = rng.choices(rng.sample(PIECES, rng.randint(1, 3)), k=count)
        pieces.insert(count // 2, rng.choice([b"", *PIECES]))
        data = b"".join(pieces)
        for function in (str, len, bool, hash, repr, digest, packb, encode):
            assert function(RawText(data)) == function(text(data)), function
        assert encode_command([RawText(data)]) == encode_command([data])
        assert RawText(data) == text(data) == RawText(data) == RawText(data)
        assert RawText(data + b"a") not in (text(data + b"b"), RawText(data + b"b"), data + b"a")


def test_one_byte_at_any_position_makes_a_long_text_raw() -> None:
    for at in range(600):
        word = "a" * at + "\udcff" + "a" * (599 - at)
        assert type(unpackb(packb(word), 0)) is RawText


def test_a_decoder_leaves_only_the_values_at_one_depth_raw() -> None:
    value = {BINARY: BINARY, "deeper": [BINARY], "short": "\udcff", "ascii": "a" * 999}
    for decoded in (unpackb(packb(value), 1), make_raw(dict(value), 1)):
        assert decoded == value
        assert [*map(type, decoded.values())] == [RawText, list, str, str]
        assert {*map(type, decoded), type(decoded["deeper"][0])} == {str}
    assert type(unpackb(packb(BINARY))) is str
    with pytest.raises(ProtocolError, match="cut short"):
        unpackb(packb(BINARY)[:-1], 0)
