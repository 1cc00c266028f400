"""Values and payloads for tests of DUMP and RESTORE."""

import random

from pyraft_fast._native._rdb import crc64
from pyraft_fast._store.words import text

EDGES = [
    "", "0", "12", "13", "127", "128", "-1", "-4096", "4095", "4096", "-4097", "32767", "-32768",
    "32768", "8388607", "-8388608", "8388608", "2147483647", "-2147483648", "2147483648",
    "9223372036854775807", "-9223372036854775808", "9223372036854775808", "007", "1.5",
    "x" * 63, "x" * 64, "ab" * 60, "y" * 4095, "z" * 4096, "abc" * 7000, "\u00fc\U0001f600",
    text(bytes(range(256))), text(b"\xff\x00"),
]  # fmt: skip


def words_of(rng: random.Random, count: int) -> list[str]:
    """Distinct strings, from integers of every width to text that compresses well."""
    made = dict.fromkeys(rng.sample(EDGES, min(count, len(EDGES))))
    while len(made) < count:
        made[str(rng.randint(-(2 ** rng.randint(1, 62)), 2 ** rng.randint(1, 62)))] = None
    return list(made)


def sealed(data: bytes, version: int = 10) -> str:
    data += version.to_bytes(2, "little")
    return text(data + crc64(data).to_bytes(8, "little"))
