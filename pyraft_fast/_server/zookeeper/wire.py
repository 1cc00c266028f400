"""The bytes of ZooKeeper's client protocol.

A frame is a length and a body. Numbers are big-endian, and strings, buffers and lists start with
their length, which is -1 for null. Parsers raise `Malformed` for anything else.
"""

from collections.abc import Collection
from enum import IntEnum
from struct import Struct
from typing import Any, Final, NamedTuple

from pyraft_fast.errors import RaftException

FRAME_BYTES_MAX: Final = 0xFFFFF  # ZooKeeper's jute.maxbuffer
INT: Final = Struct("!i")
LONG: Final = Struct("!q")
BOOL: Final = Struct("!?")
REQUEST_HEADER: Final = Struct("!ii")  # xid, opcode
REPLY_HEADER: Final = Struct("!iiqi")  # frame length, xid, zxid, error
MULTI_HEADER: Final = Struct("!i?i")  # opcode, whether it ends the list, error
MULTI_END: Final = MULTI_HEADER.pack(-1, True, -1)
CONNECT_REQUEST: Final = Struct("!iqiq")  # protocol version, last zxid, timeout, session
CONNECT_REPLY: Final = Struct("!iiq")  # protocol version, timeout, session
NOTIFICATION_XID: Final = -1
CONNECTED: Final = 3  # the state in every notification


class Op(IntEnum):
    """The opcodes that this server implements."""

    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    GET_EPHEMERALS = 103
    COUNT_DESCENDANTS = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107
    CLOSE = -11


CREATES: Final = frozenset({Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL})
MULTI_PARTS: Final = CREATES | {Op.DELETE, Op.SET_DATA, Op.CHECK}
WRITES: Final = CREATES | {Op.DELETE, Op.SET_DATA, Op.SET_ACL, Op.MULTI}


class Code(IntEnum):
    """The error codes of replies."""

    OK = 0
    RUNTIME_INCONSISTENCY = -2
    UNIMPLEMENTED = -6
    BAD_ARGUMENTS = -8
    NO_NODE = -101
    NO_AUTH = -102
    BAD_VERSION = -103
    NO_CHILDREN_FOR_EPHEMERALS = -108
    NODE_EXISTS = -110
    NOT_EMPTY = -111
    INVALID_ACL = -114
    AUTH_FAILED = -115
    NO_WATCHER = -121
    QUOTA_EXCEEDED = -125


class Event(IntEnum):
    """The types of notifications."""

    CREATED = 1
    DELETED = 2
    DATA_CHANGED = 3
    CHILDREN_CHANGED = 4


class Malformed(RaftException):
    """The bytes are not a request. The connection is closed."""


class Refused(RaftException):
    """A request fails with one of ZooKeeper's error codes. The connection stays open."""

    def __init__(self, error: Code) -> None:
        super().__init__(error.name)
        self.error = error


class Acl(NamedTuple):
    """One entry of an access control list."""

    permissions: int
    scheme: str
    id: str


class Write(NamedTuple):
    """A write, or one part of a multi. `number` holds a create's flags, or else a version."""

    op: int
    path: str
    data: bytes | None
    acl: tuple[Acl, ...]
    number: int
    ttl_ms: int = 0


class FieldReader:
    """Takes the fields of a frame's body from left to right."""

    __slots__ = ("_at", "_body")

    def __init__(self, body: bytes, at: int = 0) -> None:
        self._body = body
        self._at = at

    def is_at_end(self) -> bool:
        """Whether all fields have been taken."""
        return self._at >= len(self._body)

    def fields(self, layout: Struct) -> tuple[Any, ...]:
        """Several fields of fixed size."""
        at = self._at
        self._at = at + layout.size
        if self._at > len(self._body):
            raise Malformed("the request ends in the middle of a field")
        return layout.unpack_from(self._body, at)

    def number(self, layout: Struct = INT) -> int:
        """One number, or a flag."""
        number: int = self.fields(layout)[0]
        return number

    def buffer(self) -> bytes | None:
        """Bytes, or None for null."""
        (length,) = self.fields(INT)
        if length == -1:
            return None
        at = self._at
        self._at = at + length
        if length < 0 or self._at > len(self._body):
            raise Malformed(f"the request has no room for a field of {length} bytes")
        return self._body[at : self._at]

    def text(self) -> str:
        """A string. Null is read as the empty string, which kazoo sends that way."""
        try:
            return (self.buffer() or b"").decode()
        except UnicodeDecodeError:
            raise Malformed("a string is not UTF-8") from None

    def texts(self) -> list[str]:
        """A list of strings. A false count fails at the end of the body."""
        return [self.text() for _ in range(self.number())]

    def acl(self) -> tuple[Acl, ...]:
        """An access control list."""
        return tuple([Acl(self.number(), self.text(), self.text()) for _ in range(self.number())])


def parse_write(body: bytes) -> tuple[int, list[Write]]:
    """The opcode and the parts of a request in `WRITES`. Only a multi has several parts.

    Raises Refused for a multi that contains other requests than `MULTI_PARTS`.
    """
    reader = FieldReader(body)
    _, op = reader.fields(REQUEST_HEADER)
    if op != Op.MULTI:
        return op, [_parse_part(op, reader)]
    parts: list[Write] = []
    while True:
        part, is_end, _ = reader.fields(MULTI_HEADER)
        if is_end:
            return op, parts
        if part not in MULTI_PARTS:
            raise Refused(Code.UNIMPLEMENTED)
        parts.append(_parse_part(part, reader))


def _parse_part(op: int, reader: FieldReader) -> Write:
    is_create = op in CREATES
    path = reader.text()
    data = reader.buffer() if is_create or op == Op.SET_DATA else None
    acl = reader.acl() if is_create or op == Op.SET_ACL else ()
    number = reader.number()
    return Write(op, path, data, acl, number, reader.number(LONG) if op == Op.CREATE_TTL else 0)


def pack_part(write: Write) -> bytes:
    """Encode the fields of a write, or of one part of a multi, as its client has sent them."""
    is_create = write.op in CREATES
    data = pack_buffer(write.data) if is_create or write.op == Op.SET_DATA else b""
    acl = pack_acl(write.acl) if is_create or write.op == Op.SET_ACL else b""
    ttl = LONG.pack(write.ttl_ms) if write.op == Op.CREATE_TTL else b""
    return pack_text(write.path) + data + acl + INT.pack(write.number) + ttl


def pack_buffer(data: bytes | None) -> bytes:
    """Encode bytes, or null."""
    return INT.pack(-1) if data is None else INT.pack(len(data)) + data


def pack_text(text: str) -> bytes:
    """Encode a string."""
    return pack_buffer(text.encode())


def pack_texts(texts: Collection[str]) -> bytes:
    """Encode a list of strings."""
    return INT.pack(len(texts)) + b"".join(map(pack_text, texts))


def pack_acl(acl: Collection[Acl]) -> bytes:
    """Encode an access control list."""
    entries = (
        INT.pack(entry.permissions) + pack_text(entry.scheme) + pack_text(entry.id) for entry in acl
    )
    return INT.pack(len(acl)) + b"".join(entries)


def pack_failure(error: Code) -> bytes:
    """Encode a part of a multi that has failed or was undone."""
    return MULTI_HEADER.pack(-1, False, error) + INT.pack(error)


def reply_frame(xid: int, zxid: int, error: int, body: bytes = b"") -> bytes:
    """The frame that answers request `xid`."""
    return REPLY_HEADER.pack(REPLY_HEADER.size - INT.size + len(body), xid, zxid, error) + body


def notification_frame(event: Event, path: str) -> bytes:
    """The frame that tells a watcher of a change."""
    body = INT.pack(event) + INT.pack(CONNECTED) + pack_text(path)
    return reply_frame(NOTIFICATION_XID, -1, Code.OK, body)


def connect_frame(timeout_ms: int, session: int, password: bytes, has_flag: bool) -> bytes:
    """The frame that answers a handshake. A timeout of 0 says that the session has expired.

    Older clients send no read-only flag, and accept none.
    """
    is_read_only = BOOL.pack(False) if has_flag else b""
    body = CONNECT_REPLY.pack(0, timeout_ms, session) + pack_buffer(password) + is_read_only
    return pack_buffer(body)
