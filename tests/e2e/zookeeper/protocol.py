"""A bare ZooKeeper client that shows every frame in its order. It uses none of our codec."""

import socket
import struct
from collections.abc import Sequence
from typing import NamedTuple

Request = tuple[int, bytes]  # the opcode and the body
Entry = tuple[int, str, str]
OPEN: Sequence[Entry] = ((31, "world", "anyone"),)
EPHEMERAL, SEQUENTIAL, CONTAINER = 1, 2, 4
NOTIFICATION = -1
PING: Request = (11, b"")
CLOSE: Request = (-11, b"")


def number(value: int) -> bytes:
    return struct.pack("!i", value)


def blob(value: str | bytes | None) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return number(-1) if data is None else number(len(data)) + data


def entries(acl: Sequence[Entry]) -> bytes:
    return number(len(acl)) + b"".join(number(p) + blob(s) + blob(i) for p, s, i in acl)


def create(
    path: str, data: bytes | None = b"", flags: int = 0, acl: Sequence[Entry] = OPEN, op: int = 1
) -> Request:
    body = blob(path) + blob(data) + entries(acl) + number(flags)
    return 19 if flags == CONTAINER else op, body


def create_ttl(path: str, ttl_ms: int, flags: int = 5) -> Request:
    return 21, create(path, flags=flags)[1] + struct.pack("!q", ttl_ms)


def delete(path: str, version: int = -1) -> Request:
    return 2, blob(path) + number(version)


def exists(path: str, watch: bool = False) -> Request:
    return 3, blob(path) + bytes([watch])


def get(path: str, watch: bool = False) -> Request:
    return 4, blob(path) + bytes([watch])


def put(path: str, data: bytes | None, version: int = -1) -> Request:
    return 5, blob(path) + blob(data) + number(version)


def get_acl(path: str) -> Request:
    return 6, blob(path)


def set_acl(path: str, acl: Sequence[Entry], version: int = -1) -> Request:
    return 7, blob(path) + entries(acl) + number(version)


def children(path: str, watch: bool = False, op: int = 8) -> Request:
    return op, blob(path) + bytes([watch])


def sync(path: str) -> Request:
    return 9, blob(path)


def check(path: str, version: int) -> Request:
    return 13, blob(path) + number(version)


def multi(*parts: Request) -> Request:
    body = b"".join(struct.pack("!i?i", op, False, -1) + part for op, part in parts)
    return 14, body + struct.pack("!i?i", -1, True, -1)


def multi_read(*parts: Request) -> Request:
    return 22, multi(*parts)[1]


def ephemerals(prefix: str) -> Request:
    return 103, blob(prefix)


def count_descendants(path: str) -> Request:
    return 104, blob(path)


def find_watches(path: str, kind: int, remove: bool) -> Request:
    return 18 if remove else 17, blob(path) + number(kind)


def auth(credentials: str, scheme: str = "digest") -> Request:
    return 100, number(0) + blob(scheme) + blob(credentials)


def set_watches(seen: int, *lists: Sequence[str]) -> Request:
    body = b"".join(number(len(paths)) + b"".join(map(blob, paths)) for paths in lists)
    return 101 if len(lists) == 3 else 105, struct.pack("!q", seen) + body


def add_watch(path: str, is_recursive: bool) -> Request:
    return 106, blob(path) + number(is_recursive)


def encode(request: Request, xid: int = 1) -> bytes:
    """A frame's body."""
    return number(xid) + number(request[0]) + request[1]


class Reply(NamedTuple):
    xid: int
    zxid: int
    error: int
    body: bytes


class Client:
    """Connects and shakes hands. `timeout_ms` is 0 if the session has expired."""

    def __init__(self, port: int, session: int = 0, password: bytes = bytes(16)) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self._input = self.socket.makefile("rb")
        try:
            self.socket.sendall(blob(struct.pack("!iqiq", 0, 0, 4000, session) + blob(password)))
            reply = self._frame()
        except OSError, EOFError:
            self.close()
            raise
        _, self.timeout_ms, self.session = struct.unpack_from("!iiq", reply)
        self.password = reply[20:36]

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._input.close()
        self.socket.close()

    def _frame(self) -> bytes:
        head = self._input.read(4)
        if not head:
            raise EOFError("the server closed the connection")
        return self._input.read(int.from_bytes(head, "big"))

    def send(self, *requests: Request) -> None:
        self.socket.sendall(b"".join(blob(encode(one, xid)) for xid, one in enumerate(requests, 1)))

    def receive(self) -> Reply:
        frame = self._frame()
        return Reply(*struct.unpack_from("!iqi", frame), frame[16:])

    def exchange(self, *requests: Request) -> list[Reply]:
        """Send a pipeline, and return its replies with the notifications between them."""
        self.send(*requests)
        replies: list[Reply] = []
        for _ in requests:
            replies.append(self.receive())
            while replies[-1].xid == NOTIFICATION:
                replies.append(self.receive())
        return replies

    def call(self, request: Request) -> Reply:
        return self.exchange(request)[-1]

    def is_closed(self) -> bool:
        """Wait until the server closes the connection. False if it sends something instead."""
        try:
            return not self._input.read(1)
        except ConnectionError:
            return True


def word(port: int, letters: str) -> str:
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        connection.sendall(letters.encode())
        with connection.makefile() as answer:
            return answer.read()
