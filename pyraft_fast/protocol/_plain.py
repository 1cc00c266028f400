"""Plain data as msgpack, exactly: with tuples, any keys, any text and numbers of any size.

Arguments and answers travel in this form, through the log and between processes.
"""

from functools import partial
from typing import Any, Final

import msgpack  # type: ignore[import-untyped, unused-ignore]

from pyraft_fast._native._entry import unpackb
from pyraft_fast._native._msgpack import new_writer, split
from pyraft_fast._native._raw_text import RawText
from pyraft_fast.protocol.replies import Boolean

TUPLE, LONG_INT, BOOLEAN, ENCODED, TRACED = range(5)  # msgpack extensions
TUPLE_DEPTH_MAX: Final = 100  # each level of tuples is copied once more
ANY_TEXT: Final = "surrogatepass"
KEPT_BYTES_MAX: Final = 64 * 1024  # a packer that has packed more is dropped, with its buffer
CONTAINER_LEADS: Final = frozenset(bytes([n]) for n in (*range(0x80, 0xA0), *range(0xDC, 0xE0)))

_idle_packers: Final[list[Any]] = []  # making one costs more than packing a call
_extension: Final = partial(tuple.__new__, msgpack.ExtType)  # its constructor's checks are slow


class Encoded:
    """A value in the form in which its type stores it. Only that type can decode `data`."""

    __slots__ = ("data",)

    def __init__(self, data: bytes) -> None:
        self.data = data


class PackedArgument:
    """A list or dict among a call's words, as its caller has packed it.

    The bytes go into the log as they are. They have passed `end_of_argument`, so it can hold them.
    """

    __slots__ = ("data",)
    __raft_packed__ = True  # for the log's encoder

    def __init__(self, data: bytes) -> None:
        self.data = data

    def unpack(self) -> Any:
        """The plain data."""
        return unpackb(self.data)

    def __repr__(self) -> str:
        return repr(self.unpack())


class Traced:
    """In a worker's message, the name of a call together with its `traceparent`."""

    __slots__ = ("name", "traceparent")

    def __init__(self, name: str, traceparent: str) -> None:
        self.name = name
        self.traceparent = traceparent


def pack_plain(data: Any) -> bytes:
    """Encode plain data. Raises TypeError for other values, and ValueError if nested too deeply."""
    try:
        packer = _idle_packers.pop()
    except IndexError:
        packer = msgpack.Packer(default=_to_extension, strict_types=True, unicode_errors=ANY_TEXT)
    packed: bytes = packer.pack(data)
    if len(packed) <= KEPT_BYTES_MAX:
        _idle_packers.append(packer)
    return packed


def unpack_plain(packed: bytes | bytearray | memoryview, depth: int = 0) -> Any:
    """Decode what `pack_plain` has made. Raises ValueError or TypeError for other bytes."""
    hook = partial(_from_extension, depth=depth) if depth else _from_extension
    return msgpack.unpackb(packed, ext_hook=hook, strict_map_key=False, unicode_errors=ANY_TEXT)


def has_parts(packed: object) -> bool:
    """Whether these are the bytes of a list or a dict."""
    return type(packed) is bytes and packed[:1] in CONTAINER_LEADS


def unpack_words(packed: bytes, depth: int) -> Any:
    """Like `unpack_plain`, but lists and dicts inside `depth` lists become `PackedArgument`s.

    The log has no tuples, and only some keys. An argument with others is decoded, to be converted.
    """
    return split(packed, depth, unpack_plain, PackedArgument)


def pack_words(words: list[Any]) -> bytes:
    """Like `pack_plain`, with the same bytes whether an argument is packed or not."""
    if PackedArgument not in map(type, words):
        return pack_plain(words)
    out = new_writer(pack_plain, True)
    out.begin_array(len(words))
    for word in words:
        if type(word) is PackedArgument:
            out.put_encoded(word.data)
        else:
            out.put(word)
    return out.finish()


def _to_extension(value: Any) -> Any:
    kind: Any
    if type(value) is Encoded:
        return _extension((ENCODED, value.data))
    if type(value) is PackedArgument:
        return value.unpack()
    if type(value) is Traced:
        return _extension((TRACED, pack_plain([value.name, value.traceparent])))
    if isinstance(value, tuple):
        return _extension((TUPLE, pack_plain(list(value))))
    if type(value) is Boolean:
        return _extension((BOOLEAN, bytes([value])))
    if type(value) is int:
        return _extension((LONG_INT, hex(value).encode()))
    if isinstance(value, str):
        return str.__str__(value)  # `str` would give the name of an enum's member
    if type(value) is RawText:
        return str(value)
    for kind in (int, float, bytes, list, dict):
        if isinstance(value, kind):
            return kind(value)
    raise TypeError(f"a {type(value).__name__} cannot be sent")


def _from_extension(code: int, data: bytes, depth: int = 0) -> Any:
    if code == ENCODED:
        return Encoded(data)
    if code == TRACED and not depth:
        return Traced(*unpack_plain(data, TUPLE_DEPTH_MAX))
    if code == BOOLEAN:
        return Boolean(data == b"\x01")
    if code == LONG_INT:
        return int(data, 16)
    if code != TUPLE or depth >= TUPLE_DEPTH_MAX:
        raise ValueError("an unknown extension, or tuples that are nested too deeply")
    return tuple(unpack_plain(data, depth + 1))
