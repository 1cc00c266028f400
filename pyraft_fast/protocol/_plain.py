"""Plain data as msgpack, exactly: with tuples, any keys, any text and numbers of any size.

Arguments and answers travel in this form, through the log and between processes.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import msgpack  # type: ignore[import-untyped, unused-ignore]

from pyraft_fast.protocol.replies import Boolean

TUPLE, LONG_INT, BOOLEAN = range(3)  # msgpack extensions
TUPLE_DEPTH_MAX: Final = 100  # each level of tuples is copied once more
ANY_TEXT: Final = "surrogatepass"


def pack_plain(data: Any) -> bytes:
    """Encode plain data. Raises TypeError for other values, and ValueError if nested too deeply."""
    packed: bytes = msgpack.packb(
        data, default=_to_extension, strict_types=True, unicode_errors=ANY_TEXT
    )
    return packed


def unpack_plain(packed: bytes | bytearray | memoryview, depth: int = 0) -> Any:
    """Decode what `pack_plain` has made. Raises ValueError or TypeError for other bytes."""
    hook = partial(_from_extension, depth=depth) if depth else _from_extension
    return msgpack.unpackb(packed, ext_hook=hook, strict_map_key=False, unicode_errors=ANY_TEXT)


def _to_extension(value: Any) -> Any:
    kind: Any
    if isinstance(value, tuple):
        return msgpack.ExtType(TUPLE, pack_plain(list(value)))
    if type(value) is Boolean:
        return msgpack.ExtType(BOOLEAN, bytes([value]))
    if type(value) is int:
        return msgpack.ExtType(LONG_INT, hex(value).encode())
    for kind in (str, int, float, bytes, list, dict):
        if isinstance(value, kind):
            return kind(value)
    raise TypeError(f"a {type(value).__name__} cannot be sent")


def _from_extension(code: int, data: bytes, depth: int = 0) -> Any:
    if code == BOOLEAN:
        return Boolean(data == b"\x01")
    if code == LONG_INT:
        return int(data, 16)
    if code != TUPLE or depth >= TUPLE_DEPTH_MAX:
        raise ValueError("an unknown extension, or tuples that are nested too deeply")
    return tuple(unpack_plain(data, depth + 1))
