"""What Redis and Valkey files contain besides keys, and how damaged files are handled."""

import pytest

from pyraft_fast._rdb.files import Key, RdbLibrary, read_file, write_file
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import Value
from pyraft_fast.errors import BadPayload
from tests.unit.rdb.files import entries, named


def test_metadata_between_keys_is_read_or_skipped() -> None:
    body = (
        b"\xfa\x09redis-ver\x057.2.4"
        + b"\xfa\x05ctime\xc2\x00\x00\x00\x01"
        + b"\xf7\x81"
        + b"m" * 8
        + b"\x02\x02\x05\x03abc\x00"  # of a module
        + b"\xf5\x04code"
        + b"\xfe\x00\xfb\x03\x01"
        + b"\xf4\x01\x02\x03"
        + b"\xfc"
        + (5000).to_bytes(8, "little")
        + b"\xf9\x07"
        + named("a")
        + b"\xfd"
        + (9).to_bytes(4, "little")
        + b"\xf8\x05"
        + named("b")
        + named("x", b"\x07\x81" + b"m" * 8 + b"\x02\x01\x00")
        + b"\xfe\x03"
        + named("c")
        + b"\xff"
        + bytes(8)
    )
    value = ("string", "v")
    expected = [
        RdbLibrary("code"), Key(0, "a", 5000, value, ""), Key(0, "b", 9000, value, ""),
        Key(0, "x", None, ("string", ""), "it has a module's data type"),
        Key(3, "c", None, value, ""),
    ]  # fmt: skip
    assert entries(body) == expected
    assert entries(body, b"VALKEY080") == expected
    assert entries(body, piece=1) == expected


@pytest.mark.parametrize(
    ("head", "body", "said"),
    [
        (b"VALKEY081", b"\xf2\x00", "unknown opcode 242"),
        (b"REDIS00x1", b"\xff", "does not begin like"),
        (b"something", b"\xff", "does not begin like"),
        (b"REDIS0011", named("a"), "it ends early"),
        (b"REDIS0011", b"\xf6\x01a", "unknown opcode 246"),
        (b"REDIS0011", named("a", b"\x63\x01a"), "unknown type 99"),
    ],
)
def test_a_damaged_file_is_refused_with_the_reason(head: bytes, body: bytes, said: str) -> None:
    with pytest.raises(BadPayload, match=said):
        entries(body, head)


TEXTS = [f"{number:01000}" for number in range(1000)]
LARGE_VALUES: dict[str, Value] = {
    "string": ("string", "a\u00e9\udcff" * 300_000),
    "list": ("list", ["short", "long" * 100_000, *TEXTS]),
    "zset": ("zset", [part for text in TEXTS for part in (text, 1.5)]),
    "hash": ("hash", {text: text for text in TEXTS}),
    "expiring": ("hash", ExpiringFields(((text, text) for text in TEXTS), {TEXTS[1]: 5000})),
    "stream": (
        "stream",
        [
            [1000, 0, 0, 0, 1000, 0, 0, 0],
            [],
            *([ms, 0, 2, "field", 5 * text] for ms, text in enumerate(TEXTS, 1)),
        ],
    ),
}


@pytest.mark.parametrize("is_for_valkey", [False, True])
@pytest.mark.parametrize("name", LARGE_VALUES)
def test_a_large_value_is_written_in_small_pieces(name: str, is_for_valkey: bool) -> None:
    key = Key(0, name, None, LARGE_VALUES[name], "")
    pieces = list(write_file([key], is_for_valkey))
    assert max(map(len, pieces)) < 100_000
    assert list(read_file(RdbReader(b"".join(pieces)))) == [key]
