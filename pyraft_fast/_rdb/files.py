"""Reads and writes whole RDB files of Redis and Valkey, one key at a time.

The layout:

    REDIS0011 or VALKEY080   the format version
    opcode, operands         such as the next key's deadline, or the database of all later keys
    type, key, value
    0xFF, checksum           the end; a checksum of 0 means that there is none
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pyraft_fast._native._rdb import crc64, encode_elements
from pyraft_fast._rdb.dialects import is_later_valkey, read_in_dialect
from pyraft_fast._rdb.payload import CHECK_BYTES as CHECK_BYTES
from pyraft_fast._rdb.payload import FUNCTION, KEY_METADATA, VERSION
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import Value, read_template, skip_key_metadata, skip_module
from pyraft_fast._rdb.writer import length, value_pieces
from pyraft_fast.errors import BadPayload

NAMES: Final = (b"REDIS", b"VALKEY")
HEAD_BYTES: Final = 9
BLESSED: Final = 0xF1  # the lowest opcode; smaller bytes are value types
TEMPLATE: Final = 0xF2
SLOT_INFO, MODULE, IDLE, FREQUENCY, ABOUT, SIZES = 0xF4, 0xF7, 0xF8, 0xF9, 0xFA, 0xFB
END_MS, END_SECONDS, DATABASE, END = 0xFC, 0xFD, 0xFE, 0xFF


class Key(NamedTuple):
    """A key. If its value is not supported, `trouble` says why."""

    database: int
    name: str
    end_ms: int | None  # the deadline in epoch milliseconds
    value: Value
    trouble: str


class RdbLibrary(NamedTuple):
    """A library of functions."""

    code: str


type Entry = Key | RdbLibrary


def read_file(reader: RdbReader) -> Iterator[Entry]:
    """Yield a file's entries. Raises BadPayload if it is damaged or has an unknown type."""
    head = reader.take(HEAD_BYTES)
    version = _version_in(head)
    database, end_ms = 0, None
    while (mark := reader.byte()) != END:
        reader.begin()
        if mark == DATABASE:
            database = reader.length()
        elif mark == END_MS:
            end_ms = reader.number(8)
        elif mark == END_SECONDS:
            end_ms = reader.number(4) * 1000
        elif mark == FUNCTION:
            yield RdbLibrary(reader.text())
        elif mark == TEMPLATE and not is_later_valkey(version):
            read_template(reader)
        elif mark == KEY_METADATA and head.startswith(b"REDIS"):  # Valkey uses it otherwise
            skip_key_metadata(reader)
        elif mark == BLESSED and head.startswith(b"REDIS"):
            pass  # it protects the next key from eviction, and has no operand
        elif mark < BLESSED:
            name = reader.text()
            value = read_in_dialect(reader, mark, version)
            yield Key(database, name, end_ms, value, reader.trouble)
            end_ms = None
        else:
            _skip(reader, mark)


def write_file(entries: Iterable[Entry], is_for_valkey: bool = False) -> Iterator[bytes]:
    """Yield the pieces of an RDB file that Redis 7.0 and later can load, or else Valkey 9."""
    check = 0
    for piece in _body(entries, is_for_valkey):
        check = crc64(piece, check)
        yield piece
    yield check.to_bytes(CHECK_BYTES, "little")


def _body(entries: Iterable[Entry], is_for_valkey: bool) -> Iterator[bytes]:
    yield b"VALKEY080" if is_for_valkey else b"REDIS%04d" % VERSION
    database = None
    for entry in entries:
        if isinstance(entry, RdbLibrary):
            yield bytes((FUNCTION,)) + encode_elements([entry.code])
            continue
        if entry.database != database:
            database = entry.database
            yield bytes((DATABASE,)) + length(database)
        if entry.end_ms is not None:
            yield bytes((END_MS,)) + entry.end_ms.to_bytes(8, "little")
        pieces = value_pieces(entry.value, 0, is_for_valkey)
        first = next(pieces)  # the name goes between the type byte and the value
        yield first[:1] + encode_elements([entry.name]) + first[1:]
        yield from pieces
    yield bytes((END,))


def _version_in(head: bytes) -> int:
    name = next((name for name in NAMES if head.startswith(name)), None)
    digits = head[len(name or b"") :]
    if name is None or not digits.isdigit() or not int(digits):
        raise BadPayload("it does not begin like an RDB file")
    return int(digits)


def _skip(reader: RdbReader, mark: int) -> None:
    """Skip the operands of an opcode that we have no use for."""
    if mark == ABOUT:
        reader.blob()
        reader.blob()
    elif mark == MODULE:
        skip_module(reader)
    elif mark == FREQUENCY:
        reader.byte()
    elif mark in (IDLE, SIZES, SLOT_INFO):
        for _ in range({IDLE: 1, SIZES: 2, SLOT_INFO: 3}[mark]):
            reader.length()
    else:
        raise BadPayload(f"it has the unknown opcode {mark}")
