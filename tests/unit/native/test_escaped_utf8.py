"""Words that are not valid UTF-8 decode as with Python's codec: the same str, just as compact."""

import sys
from random import Random

import pytest

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._glob import Glob
from pyraft_fast._native._resp import Parser, encode
from pyraft_fast.errors import CommandError

PIECES = (
    b"a" * 40, b"a" * 7, b"\0", b"\x7f", b"\x80", b"\xbf", b"\xc0", b"\xc1", b"\xc2", b"\xff",
    b"\xfe", b"\xf5", "\u00e9".encode(), "\u00ff".encode(), "\u07ff".encode(), "\u0800".encode(),
    "\u20ac".encode(), "\ud7ff".encode(), "\ue000".encode(), "\uffff".encode(),
    "\U00010000".encode(), "\U0010ffff".encode(), b"\xe0\x9f\xbf", b"\xed\xa0\x80", b"\xed\xbf\xbf",
    b"\xf0\x8f\xbf\xbf", b"\xf4\x90\x80\x80", b"\xe2\x82", b"\xf0\x9f\x98", b"\xf0\x9f",
    b"\xe2", b"\xf0", b"\x80" * 5,
)  # fmt: skip


def word_of(data: bytes) -> str:
    parser = Parser()
    parser.feed(b"*1\r\n$%d\r\n%s\r\n" % (len(data), data))
    ((word,),) = parser.take()
    return word


def judge(data: bytes) -> None:
    wanted = data.decode("utf-8", "surrogateescape")
    packed = packb(data.decode("utf-8", "surrogateescape"))
    for word in (word_of(data), unpackb(packed)):
        assert word == wanted
        assert sys.getsizeof(word) == sys.getsizeof(wanted)
        assert hash(word) == hash(wanted)
    assert packed.endswith(data)
    assert encode(wanted) == b"$%d\r\n%s\r\n" % (len(data), data)


@pytest.mark.parametrize("seed", range(4))
def test_valid_and_invalid_pieces_survive_in_any_order(seed: int) -> None:
    rng = Random(seed)
    for _ in range(1500):
        pieces = rng.choices(PIECES, k=rng.randrange(1, 25))
        cut = rng.randrange(4)
        data = b"".join(pieces)
        judge(data[cut:] if rng.random() < 0.5 else data[: len(data) - cut])


@pytest.mark.parametrize("size", [1, 62, 63, 64, 65, 66, 71, 72, 1000, 100_000])
def test_random_bytes_and_truncated_characters_survive(size: int) -> None:
    rng = Random(size)
    judge(rng.randbytes(size))
    judge(bytes(rng.choices(range(0x80, 0x100), k=size)))
    for piece in PIECES:
        judge(b"a" * (size - 1) + piece)
        judge(piece + b"a" * size)


@pytest.mark.parametrize("text", ["\u00e9", "\u20ac", "\U0001f600", "a\u00e9", "a\U0001f600"])
def test_texts_stay_as_small_as_python_makes_them(text: str) -> None:
    for count in (1, 63, 64, 1000):
        judge((text * count).encode())


@pytest.mark.parametrize("last", [0xFFFF, 0x10FFFF])
def test_every_character_survives_among_binary_data(last: int) -> None:
    text = "".join(map(chr, [*range(0xD800), *range(0xE000, last + 1)]))
    judge(b"\xff" + text.encode())


def test_every_pair_of_bytes_survives() -> None:
    judge(b"".join(b"\xff%s\x80\x80" % pair.to_bytes(2, "big") for pair in range(0x10000)))


def test_a_surrogate_that_is_no_byte_is_refused() -> None:
    for lone in ("\ud800", "\udc7f", "\udd00", "\udfff"):
        for word in (lone, "\udcff" * 100 + lone, lone + "\U0001f600" * 100):
            with pytest.raises(CommandError):
                packb(word)
            with pytest.raises(UnicodeEncodeError):
                Glob(b"a*", 0).fits(word)
