"""A blocking connection that sends bytes and parses replies. It knows nothing about commands."""

import contextlib
import select
import socket
import ssl
from typing import Any

from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.errors import ProtocolError


def _connect(member: Address, seconds: float) -> socket.socket:
    with contextlib.ExitStack() as undo:
        if member.is_unix:
            sock = undo.enter_context(socket.socket(socket.AF_UNIX))
            sock.settimeout(seconds)
            sock.connect(member.host)
        else:
            sock = undo.enter_context(socket.create_connection(member, seconds))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        undo.pop_all()
    return sock


class ServerConnection:
    """One connection, for one thread at a time.

    Methods raise OSError if it fails, and TimeoutError if it is silent for `seconds`. Without a
    `parser`, strings in replies are decoded as text.
    """

    def __init__(
        self,
        member: Address,
        seconds: float,
        context: ssl.SSLContext | None = None,
        parser: ReplyParser | None = None,
    ) -> None:
        self.member = member
        self.cluster: object = None  # a client stores the node's `KnownCluster` here
        self._parser = ReplyParser(text=True) if parser is None else parser

        self._socket = _connect(member, seconds)
        if context is not None and not member.is_unix:
            with self._socket as plain:  # the TLS socket takes over its descriptor
                self._socket = context.wrap_socket(plain, server_hostname=member.host)
        self._seconds = seconds

        # A TLS port hangs up on a client without TLS. So until the first reply, we add advice about
        # TLS to the error for a closed connection.
        self._may_need_tls = context is None and not member.is_unix
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)

    def expect_packed(self) -> None:
        """Stop decoding replies as text, because they will hold the msgpack of packed calls."""
        self._parser = ReplyParser(text=False)

    def has_input(self, seconds: float) -> bool:
        """Whether the socket becomes readable within `seconds`, or is closed."""
        return bool(self._poll.poll(1000 * seconds))

    def set_timeout(self, seconds: float) -> None:
        """Set the timeout for sending and receiving."""
        if seconds != self._seconds:
            self._seconds = seconds
            self._socket.settimeout(seconds)

    def send(self, data: bytes) -> None:
        """Send all the data. The timeout applies to each stall, not to the whole transfer."""
        left = memoryview(data)
        while left:
            left = left[self._socket.send(left) :]

    def receive(self, count: int) -> list[Any]:
        """Read the next `count` replies."""
        try:
            replies = self._receive(count)
        except ConnectionResetError as error:
            if not self._may_need_tls:
                raise
            advice = f"if it is a TLS port, use rediss://{self.member}?ssl_ca_certs=FILE"
            raise ConnectionResetError(f"{error.strerror or error}; {advice}") from None
        self._may_need_tls = False
        return replies

    def _receive(self, count: int) -> list[Any]:
        replies: list[Any] = []
        while len(replies) < count:
            size = self._socket.recv_into(self._parser.get_buffer())
            if not size:
                raise ConnectionResetError("the node closed the connection")
            if self._may_need_tls and bytes(self._parser.get_buffer()[:size][:5]) == b"HTTP/":
                self._may_need_tls = False
                raise ConnectionResetError("this is an HTTP port; use the node's own, from -a")
            self._parser.buffer_updated(size)
            try:
                replies += self._parser.take()
            except ProtocolError as error:
                # The rest of the stream is unusable, so callers must treat the connection as lost.
                raise ConnectionResetError(f"invalid reply: {error}") from None
        return replies

    def interrupt(self) -> None:
        """Interrupt a thread that is waiting for a reply. Safe to call from any thread."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the socket. No thread may be using it."""
        self._socket.close()
