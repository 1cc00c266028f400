"""The sending half of a link. Frames leave at once or wait in a bounded queue; senders never wait.

The queue is the transport's buffer. Beyond PEER_QUEUE_BYTES_MAX it accepts no more frames. If it
then makes no progress for STUCK_SECONDS, the link is dropped.
"""

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from pyraft_fast._base.limits import PEER_QUEUE_BYTES_MAX
from pyraft_fast._native._poller import SocketTransport

STUCK_SECONDS: Final = 2.0  # how long a full queue may go without progress


class LinkTarget(NamedTuple):
    """A member to keep a link to."""

    nid: str
    addr: str
    incarnation: int


class FrameSender:
    """Sends frames to one member over the link's current connection.

    `on_stuck` is called when a frame finds the queue full and not draining.
    """

    def __init__(self, on_stuck: Callable[[], None]) -> None:
        self._on_stuck = on_stuck
        self._transport: asyncio.Transport | None = None
        self._socket: SocketTransport | None = None  # the same, unless TLS is in between
        self._given = 0  # total bytes of frames that were queued
        self._stuck = (-1, 0.0)  # (moved bytes, time) when a frame found the queue full

    def open(self, transport: asyncio.Transport) -> None:
        """Send over this connection from now on."""
        self._given, self._stuck = 0, (-1, 0.0)
        self._transport = transport
        socket: object = transport
        self._socket = socket if isinstance(socket, SocketTransport) else None

    def shut(self) -> asyncio.Transport | None:
        """Stop sending. Returns the connection, if any, for the caller to close."""
        transport, self._transport, self._socket = self._transport, None, None
        return transport

    @property
    def is_open(self) -> bool:
        """True while frames can be sent."""
        return self._transport is not None

    def queued_bytes(self) -> int:
        """Bytes not yet taken by the kernel."""
        if self._socket is not None:
            return self._socket.get_write_buffer_size()
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def moved_bytes(self) -> int:
        """A counter that grows as queued bytes are sent.

        It is 0 while the link is down, so that a discarded queue does not count as progress.
        """
        return 0 if self._transport is None else self._given - self.queued_bytes()

    def send(self, parts: list[bytes]) -> bool:
        """Queue one frame, given as its pieces; False when the link is down or has no room."""
        if self._socket is not None and self._socket.send_if_idle(parts):
            if self._socket.get_write_buffer_size():
                self._given += sum(map(len, parts))
            return True
        transport = self._transport
        if transport is None or transport.is_closing():  # the link will notice shortly
            return False
        if transport.get_write_buffer_size() > PEER_QUEUE_BYTES_MAX:
            self._check_stuck()
            return False
        # Some versions of asyncio never finish sending a last part that is empty.
        transport.writelines(parts if parts[-1] else [part for part in parts if part])
        if transport.get_write_buffer_size():
            self._given += sum(map(len, parts))
        return True

    def _check_stuck(self) -> None:
        """Call `on_stuck` if the peer has stopped reading from a full queue."""
        now, moved = asyncio.get_running_loop().time(), self.moved_bytes()
        if moved != self._stuck[0]:
            self._stuck = (moved, now)
        elif now - self._stuck[1] > STUCK_SECONDS:
            self._on_stuck()
