"""RESP for Python callers, with pyraft's names, on top of the compiled parser and encoder.

Both ends of a connection use the same reader, so it accepts requests and replies. A line without a
type byte is an inline request with Redis' quoting. Bulk strings are decoded to str (UTF-8 with
surrogateescape).
"""

import socket
from collections import deque
from typing import Any

from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.errors import ProtocolError
from pyraft_fast.protocol.base import base_io

__all__ = ["resp_decoding", "resp_encoding", "resp_io"]


def resp_encoding(obj: Any) -> bytes:
    """The RESP2 form of a value: None is nil, True OK, False 0, an exception an error line."""
    return encode(obj, 2)


def resp_decoding(src: bytes) -> tuple[Any, bytes]:
    """Return the first value in `src` and the remaining bytes.

    An incomplete value gives (None, src); a nil gives None and consumes bytes. An error line is
    returned as a ReplyError. Raises ProtocolError for invalid RESP.
    """
    parser = ReplyParser(text=True, inline=True)
    parser.feed(src)
    values = parser.take(1)
    if not values:
        return None, src
    return values[0], src[len(src) - parser.pending :]


class resp_io(base_io):
    """RESP on a blocking socket.

    If the peer breaks the protocol, it gets an error, the connection is closed, and `error` holds
    the ProtocolError. Replies are written in RESP version `proto`. Encoding errors name the handler
    given by `source.name`.
    """

    def __init__(self, sock: socket.socket | None) -> None:
        super().__init__(sock)
        self.error: ProtocolError | None = None
        self.source: Any = None
        self.proto = 2
        self._parser = ReplyParser(text=True, inline=True)
        self._ready: deque[Any] = deque()

    def raw_encode(self, msg: str | bytes) -> bytes:
        """A str becomes a line with CR LF; bytes are sent as they are."""
        if isinstance(msg, str) and not msg.endswith("\r\n"):
            msg += "\r\n"
        return super().raw_encode(msg)

    def encode(self, msg: Any) -> bytes:
        """The bytes of a value, as `resp_encoding` makes them for RESP2."""
        return encode(msg, self.proto, self.source)

    def decode(self, msg: bytes) -> tuple[Any, bytes]:
        """See `resp_decoding`."""
        return resp_decoding(msg)

    def _feed(self, data: bytes) -> None:
        self._parser.feed(data)

    def _next(self) -> tuple[bool, Any]:
        if not self._ready:
            try:
                self._ready.extend(self._parser.take())
            except ProtocolError as error:
                self.error = error
                self.write(error)
                self.close()
        return (True, self._ready.popleft()) if self._ready else (False, None)
