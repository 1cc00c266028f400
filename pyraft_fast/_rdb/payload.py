"""The payloads of DUMP and RESTORE, for values and for function libraries.

The layout:

    body      a type byte and a value, as in a file; or 0xF5 and a string for each library
    typed     only for a handler's record: TYPED_MARK, and the value with its Python types
    version   the RDB version, 2 bytes
    crc       CRC-64 of all that, 8 bytes

Redis ignores what follows the body, so it gets a record's flat form. A record that has no flat form
has no body, and Redis refuses it. `_commands.data.records` knows the typed part.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from pyraft_fast._base.limits import LIBRARIES_BYTES_MAX
from pyraft_fast._native._rdb import crc64
from pyraft_fast._rdb.dialects import is_later_valkey, read_in_dialect
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import Value, skip_key_metadata
from pyraft_fast._rdb.writer import length, write_value
from pyraft_fast.errors import BadPayload, CommandError

KEY_METADATA: Final = 0xF3
FUNCTION: Final = 0xF5
TYPED_MARK: Final = b"pyraft-fast:typed"  # its first byte is no type of Redis
VERSION: Final = 10  # the version that we write: Redis 7.0
LISTED_VERSIONS: Final = frozenset({*range(1, 16), 80})  # nodes up to release 0.10 read no others
# Nodes of release 0.2 reject these versions, and every type above OLDER_TYPE_MAX.
NEWER_VERSIONS: Final = (14, 15)
OLDER_TYPE_MAX: Final = 25
WRONG_FOOTER: Final = "DUMP payload version or checksum are wrong"
CHECK_BYTES: Final = 8
FOOTER_BYTES: Final = 2 + CHECK_BYTES


def dump_value(value: Value, shift_ms: int = 0) -> bytes:
    """Encode a value as a payload."""
    return seal([write_value(value, shift_ms)])


def restore_value(data: bytes, shift_ms: int = 0, is_legacy: bool = False) -> Value:
    """Decode a payload. `RdbReader` explains `is_legacy`.

    Raises BadPayload if it is malformed. Raises CommandError if the version or checksum is wrong,
    or if the value is not supported.
    """
    reader = RdbReader(_opened(data), None, is_legacy)
    value = _read_body(reader, version_of(data), shift_ms)
    if not reader.is_over:
        raise BadPayload("something follows its end")
    return value


def split_typed(data: bytes, is_legacy: bool) -> tuple[Value | None, bytes] | None:
    """The flat form and the typed part of a record, or None for any other payload.

    Raises like `restore_value`.
    """
    if TYPED_MARK not in data:
        return None
    content = _opened(data)
    reader = RdbReader(content, None, is_legacy)
    flat = None if content.startswith(TYPED_MARK) else _read_body(reader, version_of(data), 0)
    if not content.startswith(TYPED_MARK, reader.place):  # the mark was part of the value
        return None
    return flat, content[reader.place + len(TYPED_MARK) :]


def _read_body(reader: RdbReader, version: int, shift_ms: int) -> Value:
    form = reader.byte()
    if form == KEY_METADATA and not is_later_valkey(version):
        skip_key_metadata(reader)
        form = reader.byte()
    value = read_in_dialect(reader, form, version, shift_ms)
    if reader.trouble:
        raise CommandError(f"Bad data format: {reader.trouble}")
    return value


def dump_libraries(codes: Iterable[bytes]) -> bytes:
    """Encode the source code of libraries as a payload."""
    return seal([bytes((FUNCTION,)) + length(len(code)) + code for code in codes])


def restore_libraries(data: bytes, accepts_newer: bool = False) -> list[bytes]:
    """Return the source code of each library in a payload. Raises CommandError."""
    if len(data) > 2 * LIBRARIES_BYTES_MAX:
        raise CommandError(f"the payload has more than {2 * LIBRARIES_BYTES_MAX:,} bytes")
    if not accepts_newer and version_of(data) in NEWER_VERSIONS:
        raise CommandError(WRONG_FOOTER)
    reader = RdbReader(_opened(data))
    reader.budget_bytes = LIBRARIES_BYTES_MAX
    codes = []
    try:
        while not reader.is_over:
            if reader.byte() != FUNCTION:
                raise CommandError("given type is not a function")
            codes.append(reader.blob())
    except BadPayload:
        raise CommandError("failed loading functions payload") from None
    if reader.trouble:
        raise CommandError("failed loading functions payload")
    return codes


def seal(pieces: Iterable[bytes]) -> bytes:
    """Join the pieces of a payload, and append the version and the checksum."""
    return b"".join(sealed_pieces(pieces))


def sealed_pieces(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the pieces of a payload, then its version and its checksum."""
    check = 0
    for piece in chain(pieces, [VERSION.to_bytes(2, "little")]):
        check = crc64(piece, check)
        yield piece
    yield check.to_bytes(CHECK_BYTES, "little")


def version_of(data: bytes) -> int:
    """Return a payload's RDB version, or 0 if it is too short to have one."""
    if len(data) <= FOOTER_BYTES:
        return 0
    return int.from_bytes(data[-FOOTER_BYTES:-CHECK_BYTES], "little")


def refuse_unlisted(data: bytes) -> None:
    """Raise the error that release 0.10 raises, if it does not read this payload's version."""
    if int.from_bytes(data[-FOOTER_BYTES:-CHECK_BYTES], "little") not in LISTED_VERSIONS:
        raise CommandError(WRONG_FOOTER)


def is_newer(data: bytes) -> bool:
    """Whether a value uses a version or type that release 0.2 cannot read."""
    version = version_of(data)
    is_read = version in LISTED_VERSIONS and version not in NEWER_VERSIONS
    return not is_read or data[0] > OLDER_TYPE_MAX


def refuse_newer(data: bytes) -> None:
    """Raise the error that release 0.2 raises, if it cannot read this value."""
    if version_of(data) in NEWER_VERSIONS:
        raise CommandError(WRONG_FOOTER)
    if is_newer(data):
        _opened(data)
        raise BadPayload(f"a value has the unknown type {data[0]}")


def is_empty(data: bytes) -> bool:
    """Whether a payload is a valid footer alone, as FUNCTION DUMP returns without libraries."""
    version, check = int.from_bytes(data[:2], "little"), int.from_bytes(data[2:], "little")
    return len(data) == FOOTER_BYTES and version > 0 and crc64(data[:2]) == check


def _opened(data: bytes) -> bytes:
    """Verify the footer and return the bytes before it. Raises CommandError."""
    if not version_of(data) or crc64(data):  # data followed by their own CRC have a CRC of 0
        raise CommandError(WRONG_FOOTER)
    return data[:-FOOTER_BYTES]
