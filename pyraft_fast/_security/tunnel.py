"""A TLS layer for asyncio: a protocol to the transport below, a transport to the protocol above.

The protocol above learns of the connection once the handshake is done. Until then the connection
waits in `PendingHandshakes` and costs only what OpenSSL needs. All tunnels of a loop share a
receive buffer.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Iterable
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._security.handshakes import PendingHandshakes

BUFFER_BYTES: Final = 256 * KIB
PIECE_BYTES: Final = 256 * KIB  # encrypted at a time, so that large writes are not held twice
HANDSHAKE: Final = b"\x16\x03"  # the first bytes from any TLS client
VERSIONS: Final = range(1, 5)  # of TLS, in the third byte


def make_buffer() -> memoryview:
    """Allocate the receive buffer for the tunnels of one loop."""
    return memoryview(bytearray(BUFFER_BYTES))


def is_tls(data: bytes) -> bool:
    """Whether these first bytes begin a handshake.

    They cannot be mistaken for a frame between nodes, whose length would be over the limit.
    """
    return data[:2] == HANDSHAKE and (len(data) < 3 or data[2] in VERSIONS)


class Tunnel(asyncio.BufferedProtocol):
    """One connection. If it ends during the handshake, `failed` is called with the error.

    With `is_plain_taken`, a peer that does not speak TLS is connected directly to the protocol
    above.
    """

    def __init__(
        self,
        above: Any,
        context: ssl.SSLContext,
        buffer: memoryview,
        *,
        is_server: bool,
        handshakes: PendingHandshakes | None = None,
        failed: Callable[[Exception | None], None] = lambda error: None,
        is_plain_taken: bool = False,
    ) -> None:
        self._buffer = buffer
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._engine = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._is_server = is_server
        self._handshakes = handshakes
        self._failed = failed
        self._is_fresh = is_plain_taken
        self._below: Any = None
        self._is_open = False
        self._is_reading = True
        self._is_closing = False
        self._error: Exception | None = None
        self._above = above

    # Called by the transport below

    def connection_made(self, transport: Any) -> None:
        self._below = transport
        if self._handshakes is not None:
            self._handshakes.enter(self)
        if not self._is_server:
            self._shake_hands()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._is_fresh:
            self._is_fresh = False
            if not is_tls(bytes(self._buffer[:3][:nbytes])):
                self._step_aside(bytes(self._buffer[:nbytes]))
                return
        self._incoming.write(self._buffer[:nbytes])
        if self._is_open or self._shake_hands():
            self._deliver()

    def eof_received(self) -> bool:
        """The peer has finished sending; the protocol above may still want to answer."""
        if not (self._is_open and self._above.eof_received()):
            self.close()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        self._leave_handshakes()
        self._is_closing = True
        self._is_reading = False
        error = self._error or error
        if self._is_open:
            self._above.connection_lost(error)
        else:
            self._failed(error)

    def pause_writing(self) -> None:
        if self._is_open:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._is_open:
            self._above.resume_writing()

    # Handshake

    def _shake_hands(self) -> bool:
        """Continue the handshake, and return whether it is done."""
        try:
            self._engine.do_handshake()
        except ssl.SSLWantReadError:
            self._send()
            return False
        except ssl.SSLError as error:
            self._error = error
            self._send()  # the alert that tells the peer why
            self._is_closing = True
            self._below.close()
            return False
        self._send()
        self._leave_handshakes()
        self._is_open = True
        self._begin()
        return True

    def _begin(self) -> None:
        """Tell the protocol above that the handshake is done."""
        self._above.connection_made(self)

    def _leave_handshakes(self) -> None:
        if self._handshakes is not None:
            self._handshakes.leave(self)

    def _step_aside(self, data: bytes) -> None:
        """Connect the protocol above directly to the transport, and pass it the first `data`."""
        self._leave_handshakes()
        above = self._above
        self._below.set_protocol(above)
        above.connection_made(self._below)
        left = memoryview(data)
        while left:
            buffer = above.get_buffer(len(left))
            count = min(len(buffer), len(left))
            buffer[:count] = left[:count]
            above.buffer_updated(count)
            left = left[count:]

    # Bytes

    def _deliver(self) -> None:
        """Deliver received data until the protocol above pauses reading."""
        above = self._above
        is_full = True  # a read that does not fill the buffer has finished its record
        while self._is_reading and (is_full or self._incoming.pending):
            buffer = above.get_buffer(-1)
            count = self._read(buffer)
            if count <= 0:
                if count == 0:
                    self._end()
                break
            is_full = count == len(buffer)
            above.buffer_updated(count)
            above = self._above  # it may have called set_protocol

    def _end(self) -> None:
        """Handle the peer's close_notify."""
        self._is_reading = False
        self._below.pause_reading()
        self.eof_received()

    def _has_more(self) -> bool:
        return bool(self._incoming.pending or self._engine.pending())

    def _read(self, buffer: memoryview) -> int:
        """Decrypt a record. Returns its size, 0 at the end of the stream, -1 if incomplete."""
        try:
            count = self._engine.read(len(buffer), buffer)
        except ssl.SSLWantReadError:
            self._send()  # OpenSSL may have a reply of its own
            return -1
        except ssl.SSLError as error:
            self._break(error)
            return -1
        return int(count)

    def _break(self, error: Exception) -> None:
        self._error = error
        self._send()
        self.abort()

    def _send(self) -> None:
        if self._outgoing.pending:
            self._below.write(self._outgoing.read())

    def _encrypt(self, data: Any) -> None:
        count = self._engine.write(data)
        while count < len(data):
            data = memoryview(data)[count:]
            count = self._engine.write(data)
        self._below.write(self._outgoing.read())

    # Called by the protocol above

    def write(self, data: Any) -> None:
        """Encrypt `data` and pass it to the transport below."""
        if self._is_closing or not data:
            return
        try:
            if len(data) <= PIECE_BYTES:
                self._encrypt(data)
            else:
                whole = memoryview(data)
                for at in range(0, len(whole), PIECE_BYTES):
                    self._encrypt(whole[at : at + PIECE_BYTES])
        except ssl.SSLError as error:
            self._break(error)

    def writelines(self, parts: Iterable[Any]) -> None:
        """Send `parts` in as few records as possible, without copying the long ones."""
        short: list[Any] = []
        for part in parts:
            if len(part) <= PIECE_BYTES:
                short.append(part)
            else:
                self.write(b"".join(short))
                self.write(part)
                short.clear()
        self.write(b"".join(short))

    def close(self) -> None:
        """Stop reading, flush, then close."""
        if not self._is_closing:
            self._is_closing = True
            self._is_reading = False
            self._send_close()
            self._below.close()

    def _send_close(self) -> None:
        """Send close_notify, without waiting for the peer's."""
        if self._is_open and not self._below.is_closing():
            with contextlib.suppress(ssl.SSLError):
                self._engine.unwrap()
            self._send()

    def abort(self) -> None:
        """Close at once."""
        self._is_closing = True
        self._is_reading = False
        self._below.abort()

    def is_closing(self) -> bool:
        """Whether the connection is closing or closed."""
        return self._is_closing or bool(self._below.is_closing())

    def pause_reading(self) -> None:
        """Deliver nothing until `resume_reading`."""
        self._is_reading = False
        self._below.pause_reading()

    def resume_reading(self) -> None:
        """Deliver the buffered data, then read on."""
        if self._is_closing or self._is_reading:
            return
        self._is_reading = True
        if self._has_more():
            asyncio.get_running_loop().call_soon(self._go_on)
        else:
            self._below.resume_reading()

    def _go_on(self) -> None:
        self._deliver()
        if self._is_reading:
            self._below.resume_reading()

    def is_reading(self) -> bool:
        """Whether the protocol above gets bytes as they arrive."""
        return self._is_reading

    def set_protocol(self, protocol: Any) -> None:
        """Replace the protocol above."""
        self._above = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `ssl_object`, or ask the transport below."""
        return self._engine if name == "ssl_object" else self._below.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        """Return the number of encrypted bytes not yet sent."""
        return int(self._below.get_write_buffer_size())

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the limits of the transport below."""
        self._below.set_write_buffer_limits(high=high, low=low)


class MutualTunnel(Tunnel):
    """The server side of a connection whose caller must hold a certificate, of either purpose.

    OpenSSL rejects a server-only certificate from a client. So a caller that showed none has to be
    the server of a second TLS session inside the first, which `verifier` checks:

        caller ── client of the outer session ──► this node shows its certificate
        caller shows its certificate ◄── client of the inner session ── this node

    All data pass through both. If the inner session ended after its handshake, a caller could relay
    that handshake to a real node and then speak in its name. Without a `verifier`, the caller
    needs no certificate.
    """

    def __init__(self, *args: Any, verifier: ssl.SSLContext | None, **options: Any) -> None:
        super().__init__(*args, is_server=True, **options)
        self._verifier = verifier

    def _begin(self) -> None:
        if self._verifier is not None and not self._engine.getpeercert():
            self._above = Tunnel(
                self._above,
                self._verifier,
                self._buffer,
                is_server=False,
                handshakes=self._handshakes,
                failed=self._failed,
            )
        super()._begin()
