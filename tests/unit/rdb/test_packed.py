"""Encodings that only older or newer releases write, as defined in their sources."""

import io
import math
import random
import struct
from typing import Any

import pytest

from pyraft_fast._base.limits import BULK_BYTES_MAX
from pyraft_fast._native._rdb import crc64, listpack, unpack
from pyraft_fast._rdb.packed import intset, ziplist, zipmap
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import read_value
from pyraft_fast._rdb.writer import length, write_value
from pyraft_fast.errors import BadPayload
from tests.support.twins.rdb_twin import encode_listpack
from tests.unit.commands.dumps import EDGES, words_of


def ziplist_of(elements: list[bytes]) -> bytes:
    """Encode a ziplist: each element follows the previous one's length, and numbers are minimal."""
    body, before = b"", 0
    for element in elements:
        entry = zip_element(element)
        lead = bytes([before]) if before < 0xFE else b"\xfe" + before.to_bytes(4, "little")
        body += lead + entry
        before = len(lead + entry)
    size = 11 + len(body)
    return struct.pack("<IIH", size, size - 1 - before, len(elements)) + body + b"\xff"


def zip_element(element: bytes) -> bytes:
    text = element.decode("latin-1")
    if text.lstrip("-").isdecimal() and str(int(text)) == text and -(2**63) <= int(text) < 2**63:
        value = int(text)
        if 0 <= value <= 12:
            return bytes([0xF1 + value])
        for mark, width in ((0xFE, 1), (0xC0, 2), (0xF0, 3), (0xD0, 4), (0xE0, 8)):
            if -(2 ** (8 * width - 1)) <= value < 2 ** (8 * width - 1):
                return bytes([mark]) + value.to_bytes(width, "little", signed=True)
    size = len(element)
    if size < 64:
        return bytes([size]) + element
    if size < 16384:
        return (size | 0x4000).to_bytes(2, "big") + element
    return b"\x80" + size.to_bytes(4, "big") + element


def blob(data: bytes) -> bytes:
    return length(len(data)) + data


def read(form: int, data: bytes) -> tuple[Any, str]:
    reader = RdbReader(data)
    value = read_value(reader, form)
    assert reader.is_over
    return value[1], reader.trouble


@pytest.mark.parametrize("seed", range(20))
def test_lists_in_one_text_give_back_their_elements(seed: int) -> None:
    rng = random.Random(seed)
    words = words_of(rng, rng.choice([0, 1, 2, 50]))
    raws = [word.encode("utf-8", "surrogateescape") for word in words]
    assert ziplist(ziplist_of(raws)) == words
    assert listpack(encode_listpack(words)) == words


def test_old_forms_are_read() -> None:
    zipped = ziplist_of([b"a", b"1", b"b", b"2.5"])
    assert read(13, blob(zipped)) == ({"a": "1", "b": "2.5"}, "")
    assert read(12, blob(zipped)) == (["a", 1.0, "b", 2.5], "")
    assert read(10, blob(zipped)) == (["a", "1", "b", "2.5"], "")
    assert read(14, b"\x02" + 2 * blob(zipped)) == (2 * ["a", "1", "b", "2.5"], "")
    assert read(3, b"\x04\x01a\x031.5\x01b\xff\x01c\xfe\x01d\x012") == (
        ["a", 1.5, "b", float("-inf"), "c", float("inf"), "d", 2.0],
        "",
    )
    spare = b"\x02\x03foo\x03\x01bar.\x01x\x00\x00\xff"
    assert zipmap(spare) == ["foo", "bar", "x", ""]
    long = b"\x01\x01f\xfe" + (300).to_bytes(4, "little") + b"\x00" + b"v" * 300 + b"\xff"
    assert read(9, blob(long)) == ({"f": "v" * 300}, "")
    for width in (2, 4, 8):
        numbers = [-5, 0, 7]
        packed = b"".join(number.to_bytes(width, "little", signed=True) for number in numbers)
        assert intset(struct.pack("<II", width, 3) + packed) == ["-5", "0", "7"]


def test_newer_forms_are_read_or_named() -> None:
    assert read(20, blob(encode_listpack(["a", "5"]))) == (["a", "5"], "")
    pair = b"\x01f\x01v"
    for form, kept, ending in (
        (22, pair + b"\xff" * 8, pair + b"\x01" + 7 * b"\x00"),
        (24, b"\x00" + pair, b"\x05" + pair),
    ):
        lead = b"\xff" * 8 if form == 24 else b""
        assert read(form, lead + b"\x01" + kept) == ({"f": "v"}, "")
        first = (1).to_bytes(len(lead), "little") if lead else b""
        assert read(form, first + b"\x01" + ending)[0].ends_ms == {"f": 5 if lead else 1}
    assert read(25, b"\0" * 8 + blob(encode_listpack(["f", "v", 0]))) == ({"f": "v"}, "")
    assert read(25, b"\0" * 8 + blob(encode_listpack(["f", "v", 2**40])))[0].ends_ms == {"f": 2**40}
    module = b"\x81" + b"x" * 8 + b"\x02\x05\x05\x03abc\x04" + b"d" * 8 + b"\x03ffff\x00"
    assert "module" in read(7, module)[1]


def test_a_text_that_is_too_long_is_passed_over() -> None:
    size = BULK_BYTES_MAX + 1
    pieces = [b"\x02" + length(size), *([bytes(2**20)] * 64), b"\0" + b"\x01a" + b"\x00\x01b"]
    reader = RdbReader(b"", lambda size: pieces.pop(0) if pieces else b"")
    read_value(reader, 1)
    assert "a string of 67,108,865 bytes" in reader.trouble
    reader.begin()
    assert read_value(reader, reader.byte()) == ("string", "b")
    assert reader.is_over and not reader.trouble


def test_numbers_of_elements_are_not_believed() -> None:
    for form in (1, 2, 4, 5, 14, 18, 15, 19, 21, 22, 24):
        with pytest.raises(BadPayload):
            read(form, b"\x81" + b"\xff" * 8 + b"\x01a")


def test_compressed_texts_are_unpacked_or_refused() -> None:
    assert unpack(b"\x00a\xe0\xf6\x00", 256) == b"a" * 256
    assert unpack(b"\x02abc\x20\x02", 6) == b"abcabc"
    for data, size in (
        (b"\x00a", 2), (b"\x05a", 6), (b"\x20\x00", 3), (b"\x00a\x20", 4), (b"\x00a\xe0", 9),
        (b"\x00a", -1), (b"\x00a", 2**40), (b"", 1),
    ):  # fmt: skip
        with pytest.raises(ValueError):
            unpack(data, size)


def test_the_checksum_is_that_of_redis_in_pieces_too() -> None:
    assert crc64(b"123456789") == 0xE9C6D914C4B8D9CA
    data = bytes(range(256)) * 3
    for cut in (0, 1, 7, 8, 300, 768):
        assert crc64(data[cut:], crc64(data[:cut])) == crc64(data)


def test_written_values_are_read_back() -> None:
    for value in (
        ("string", EDGES[-2]), ("list", EDGES), ("set", EDGES), ("zset", ["a", 1.5, "b", -0.0]),
        ("hash", dict.fromkeys(EDGES, "x" * 70)),
    ):  # fmt: skip
        data = write_value(value)
        reader = RdbReader(data)
        assert read_value(reader, reader.byte()) == value


@pytest.mark.parametrize("piece_bytes", [1, 7, 1000])
def test_members_and_scores_may_lie_across_the_pieces_of_a_file(piece_bytes: int) -> None:
    flat = ["a", 1.5, "b" * 63, float("inf"), "c" * 64, -2.0, "", 0.0, "\udcff", 5.0]
    stream = io.BytesIO(write_value(("zset", flat)))
    reader = RdbReader(b"", lambda size: stream.read(piece_bytes))
    assert read_value(reader, reader.byte()) == ("zset", flat)
    assert reader.is_over


@pytest.mark.parametrize("member", [b"a", b"a" * 64])
def test_a_score_that_is_no_number_or_is_cut_off_is_refused(member: bytes) -> None:
    for score, message in ((struct.pack("<d", math.nan), "not a number"), (bytes(7), "ends early")):
        with pytest.raises(BadPayload, match=message):
            read(5, b"\x01" + blob(member) + score)
