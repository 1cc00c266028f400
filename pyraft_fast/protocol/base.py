"""The base class for custom protocols: whole messages over a blocking socket.

A write sends the whole message or closes the connection. A read waits for a complete message or a
timeout. Subclasses define the format in `encode` and `decode`, named as in pyraft. Once the
connection has ended, `connected()` is false and every read and write returns None.
"""

import select
import socket
import time
from typing import Any, Final

RECEIVE_BYTES: Final = 65536


class base_io:
    """Reads and writes messages on the blocking socket `sock`, and takes ownership of it.

    A protocol overrides `encode`, `decode`, `decodable` and, if needed, `raw_encode`.
    """

    def __init__(self, sock: socket.socket | None) -> None:
        self.sock = sock
        self.buff = b""
        self._seen = -1  # length of `buff` when it last held no whole message

    def connected(self) -> bool:
        """Whether the connection is still open on this side."""
        return self.sock is not None

    def close(self) -> None:
        """Close the socket; calling it again does nothing."""
        sock, self.sock = self.sock, None
        if sock is not None:
            sock.close()

    def raw_encode(self, msg: str | bytes) -> bytes:
        """The bytes `raw_write` sends."""
        return msg if isinstance(msg, bytes) else msg.encode("utf-8", "surrogateescape")

    def encode(self, msg: Any) -> str | bytes:
        """The bytes of a message; a str is sent as UTF-8."""
        raise NotImplementedError

    def decode(self, msg: bytes) -> tuple[Any, bytes]:
        """Return the first message and the remaining bytes, or (None, msg) if it is incomplete."""
        raise NotImplementedError

    def decodable(self, buff: bytes) -> bool:
        """Whether `buff` may hold a whole message; False saves a call of `decode`."""
        return bool(buff)

    def raw_write(self, msg: str | bytes) -> int | None:
        """Send bytes as `raw_encode` gives them; see `write`."""
        return self._send(self.raw_encode(msg))

    def write(self, msg: Any) -> int | None:
        """Send a message. Return the bytes written, or None if the connection has ended."""
        data = self.encode(msg)
        return self._send(
            data.encode("utf-8", "surrogateescape") if isinstance(data, str) else data
        )

    def _send(self, data: bytes) -> int | None:
        if self.sock is None:
            return None
        try:
            self.sock.sendall(data)
        except OSError:
            self.close()
            return None
        return len(data)

    def read(self, timeout: float | None = None) -> Any:
        """Return the next message, or b"" if none is complete after `timeout` seconds.

        Without a `timeout` the socket's own applies, and the connection is closed when it expires.
        None is either a null message or the end of the connection; check `connected()`.
        """
        until = None if timeout is None else time.monotonic() + timeout
        while self.connected():
            found, value = self._next()
            if found:
                return value
            if not self.connected():
                break
            left = None if until is None else max(0.0, until - time.monotonic())
            if not self._receive(left):
                return b""
        return None

    def read_all(self, timeout: float | None = None) -> list[Any] | None:
        """Wait for a message and return all that are complete, or [] after `timeout` seconds.

        Return None if the connection ends before the first message.
        """
        first = self.read(timeout)
        if first is None and not self.connected():
            return None
        if isinstance(first, bytes) and not first:
            return []
        messages = [first]
        while self.sock is not None:
            found, value = self._next()
            if not found:
                break
            messages.append(value)
        return messages

    def _receive(self, timeout: float | None) -> bool:
        """Wait for bytes and buffer them. Return False on a timeout."""
        sock = self.sock
        if sock is None:
            return True
        try:
            if timeout is not None:
                # poll, since select cannot watch descriptors from 1024 on
                poll = select.poll()
                poll.register(sock, select.POLLIN)
                if not poll.poll(timeout * 1000):
                    return False
            data = sock.recv(RECEIVE_BYTES)
        except OSError, ValueError:  # ValueError: closed by another thread meanwhile
            data = b""
        if data:
            self._feed(data)
        else:
            self.close()
        return True

    def _feed(self, data: bytes) -> None:
        self.buff += data

    def _next(self) -> tuple[bool, Any]:
        """(True, message) when one is complete."""
        if len(self.buff) == self._seen or not self.decodable(self.buff):
            return False, None
        value, self.buff = self.decode(self.buff)
        self._seen = len(self.buff) if value is None else -1
        return value is not None, value
