"""Fuzz Redis values: compression and checksums against the twin, and errors for damaged values.

Run it with python -m tests.fuzz.fuzz_rdb --count N. The seed decides everything. The exit status is
1 if a check fails.
"""

import contextlib
import sys
from collections.abc import Callable
from random import Random
from typing import Any

from pyraft_fast._native import _rdb
from pyraft_fast._native._entry import packb
from pyraft_fast._native._streams import EntryBlock
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import read_value
from pyraft_fast._rdb.writer import EXPIRING_FORM, FORMS, write_value
from pyraft_fast.errors import BadPayload
from tests.fuzz.command import run
from tests.support.twins import rdb_twin

FORMS_READ = (*range(6), 7, *range(9, 33))
ODD = (0, 1, 0x20, 0x40, 0x80, 0x81, 0xC0, 0xC3, 0xE0, 0xF0, 0xF4, 0xFE, 0xFF)
ODD_PARTS = (
    *range(-9, 9), 4095, -4096, 2**63 - 1, -(2**63), "", "2", " 1", "-5", "1_0", "\u0662", "\udcff",
    str(2**64), str(-(2**70) - 1), "x" * 64, "x" * 4096, "x" * 16378,
)  # fmt: skip


def bytes_of(rng: Random, length: int) -> bytes:
    """Return random bytes that are small numbers or lead bytes."""
    return bytes(rng.choice((rng.randrange(9), rng.choice(ODD))) for _ in range(length))


def difference(rng: Random) -> str:
    """Try one input of each kind; "" when all pass."""
    data = bytes_of(rng, rng.choice((0, 1, 5, 8, 20, 60)))
    if _rdb.crc64(data, 7) != rdb_twin.crc64(data, 7):
        return f"crc64 of {data!r}"
    wanted: bytes | None = None
    with contextlib.suppress(ValueError, IndexError):
        wanted = rdb_twin.unpack(data)
    for size in (0, 1, 100) if wanted is None else (len(wanted), len(wanted) + 1):
        try:
            found: bytes | None = _rdb.unpack(data, size)
        except ValueError:
            found = None
        if found != (wanted if wanted is not None and size == len(wanted) else None):
            return f"unpack {data!r} to {size}: {found!r}, not {wanted!r}"
    return encoded(rng) or decoded(rng) or damaged(rng, data)


def encoded(rng: Random) -> str:
    """Scripts can store what DUMP returns, so its bytes must never differ from the twin's."""

    def word() -> str:
        size = rng.choice((0, 1, 63, 64, 125, 126, 4095, 4096, 16377, 16378, 16384))
        return rng.choice("aa\u00fc\udcff") * size if rng.random() < 0.2 else "f"

    halves = (0, 1, 127, 128, 4095, 4096, 4097, 2**63, 2**64 - 1)
    ids = [rng.choice(halves) << 64 | rng.choice(halves) for _ in range(rng.randint(1, 3))]
    block = [(one, *(word() for _ in range(rng.choice((2, 4))))) for one in ids]
    flat = [part for one, *words in block for part in (*divmod(one, 2**64), len(words), *words)]
    if _rdb.encode_stream_node(EntryBlock(packb(flat))) != rdb_twin.encode_stream_node(block):
        return f"stream node {block!r:.500}"
    elements = [word(), rng.random(), word()]
    if _rdb.encode_elements(elements) != rdb_twin.encode_elements(elements):
        return f"elements {elements!r:.500}"
    return ""


def decoded(rng: Random) -> str:
    """RESTORE is in the log, so even a damaged listpack must mean what it means to the twin."""
    data = damaged_node(rng)
    is_legacy = rng.random() < 0.3
    if outcome(_rdb.listpack, data, is_legacy) != outcome(rdb_twin.listpack, data, is_legacy):
        return f"listpack {data!r:.500}"
    node = rng.choice((0, 7, 2**64 - 1)), rng.choice((0, 7, 2**64 - 1)), data, is_legacy
    if outcome(_rdb.decode_stream_node, *node) != outcome(rdb_twin.decode_stream_node, *node):
        return f"stream node {node!r:.500}"
    return ""


def damaged_node(rng: Random) -> bytes:
    """Return the listpack of a stream's node, often with wrong elements or wrong bytes."""
    parts: list[Any] = [3, 0, 2, "a", "b", 0]
    for flags in rng.choices(range(4), k=rng.randrange(4)):
        body = ["x", 5] if flags & rdb_twin.SAME_FIELDS else [1, "f", "v"]
        parts += [flags, rng.randrange(3), rng.choice((-9000, -1, 0, 300)), *body, 5]
    for _ in range(rng.choice((0, 1, 1, 2))):
        at = rng.randrange(len(parts))
        parts[at : at + rng.randrange(2)] = rng.choices(ODD_PARTS, k=rng.randrange(2))
    if rng.random() < 0.1:
        del parts[rng.randrange(len(parts)) :]

    data = bytearray(rdb_twin.encode_listpack(parts))
    if rng.random() < 0.5:
        data[4:6] = b"\xff\xff"  # an unknown count, which lets more of the damage through
        for _ in range(rng.randrange(3)):
            at = rng.choice((rng.randrange(6, len(data)), max(6, len(data) - rng.randint(2, 12))))
            data[at : at + rng.randrange(2)] = [rng.choice((0xF1, 0xF2, 0xF3, *ODD))]
        # The length of a long element loses its leading zero, as in some releases of Redis.
        data = data.replace(b"\x00\xff\xff", b"\x7f\xff") if rng.random() < 0.5 else data
        data[:4] = len(data).to_bytes(4, "little")
    return bytes(data)


def outcome(decode: Callable[..., object], *arguments: object) -> object:
    """Return a decoder's result, or the message of its error."""
    try:
        return decode(*arguments)
    except BadPayload as error:
        return str(error)


def damaged(rng: Random, data: bytes) -> str:
    """Check that an invalid value raises only BadPayload, and a valid one can be written back."""
    form = rng.choice(FORMS_READ)
    reader = RdbReader(data)
    try:
        value = read_value(reader, form)
    except BadPayload:
        return ""
    if reader.trouble:
        return ""
    again = RdbReader(write_value(value))
    written = again.byte()
    if written not in (FORMS[value[0]], EXPIRING_FORM) or read_value(again, written) != value:
        return f"form {form} of {data!r}: {value!r}"
    return ""


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 50_000))
