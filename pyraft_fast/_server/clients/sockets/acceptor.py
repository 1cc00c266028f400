"""Accepts client connections and hands them to the event loop.

`loop.create_server` would accept one client per turn, and drop waiting clients when the process
runs out of descriptors. Here they stay in the listener's queue until others have left.

To make that rare, a client that would take one of the last few descriptors is refused with an
error. The kernel hands out the lowest free number, so a high one shows that all below it are taken,
whether by clients, TLS handshakes or the program.
"""

import asyncio
import contextlib
import errno
import resource
import socket
from collections.abc import Callable
from typing import Any, Final
from weakref import WeakSet

from pyraft_fast._base.limits import FILES_FREE
from pyraft_fast._base.refusals import TooManyClients
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.platform import NO_SIGPIPE, TCP_KEEPIDLE

logger = get_logger(__name__)

ACCEPTED_MAX: Final = 64  # in one turn of the loop
REFUSAL: Final = f"-{TooManyClients().wire()}\r\n".encode()
KEEPALIVE_SECONDS: Final = 300  # of silence before TCP probes a client
PAUSE_SECONDS: Final = 0.2  # after running out of descriptors
# These errors concern only one queued connection, so we go on to the next. See accept(2).
CONNECTION_ERRORS: Final = frozenset(
    {
        errno.ECONNABORTED, errno.EPROTO, errno.ENETDOWN, errno.ENOPROTOOPT, errno.EHOSTDOWN,
        errno.EHOSTUNREACH, errno.EOPNOTSUPP, errno.ENETUNREACH,
        getattr(errno, "ENONET", errno.ENETDOWN),  # macOS lacks it
    }
)  # fmt: skip


class ClientPort:
    """Starts accepting at once, and calls `protocol` for each connection. Loop thread only."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listener: socket.socket,
        protocol: Callable[[], Any],
        on_refusal: Callable[[], None] = lambda: None,
    ) -> None:
        self._loop = loop
        self._listener = listener
        self._protocol = protocol
        self._transports: WeakSet[asyncio.Transport] = WeakSet()
        self._on_refusal = on_refusal
        self._is_closed = False
        self._is_accepting = True
        self._is_full = False  # the warning has been logged
        self._pause: asyncio.TimerHandle | None = None
        listener.setblocking(False)
        loop.add_reader(listener.fileno(), self._accept)

    def _accept(self) -> None:
        """Accept a bounded number of clients, so that existing ones are still served."""
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        # Keep FILES_FREE descriptors for the node's own files, but at most half of a low limit.
        reserve_from = max(files_max - FILES_FREE, files_max // 2)

        for _ in range(ACCEPTED_MAX):
            try:
                sock, _ = self._listener.accept()
            except BlockingIOError:
                self._is_full = False
                return
            except OSError as error:
                if error.errno in CONNECTION_ERRORS:
                    continue
                self._pause_accepting(error)
                return
            if sock.fileno() < reserve_from:
                self._loop.create_task(self._connect(sock))
            else:
                self._refuse(sock)

    def _refuse(self, sock: socket.socket) -> None:
        """Close at once. A `Connection` would keep its descriptor for several turns."""
        with sock, contextlib.suppress(OSError):
            sock.send(REFUSAL, socket.MSG_DONTWAIT | NO_SIGPIPE)
            sock.recv(65536, socket.MSG_DONTWAIT)  # unread input would turn the close into a reset
        self._on_refusal()

    async def _connect(self, sock: socket.socket) -> None:
        try:
            if sock.family != socket.AF_UNIX:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                sock.setsockopt(socket.IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_SECONDS)
            transport, _ = await self._loop.connect_accepted_socket(self._protocol, sock)
        except Exception as error:
            sock.close()
            logger.warning("could not serve a new client: %r", error)
            return

        self._transports.add(transport)
        if self._is_closed:  # `close` ran while we were waiting
            transport.abort()

    def _pause_accepting(self, error: OSError) -> None:
        """Pause after running out of descriptors or memory, or the loop would spin."""
        if not self._is_full:
            self._is_full = True
            logger.warning("cannot accept more clients for now: %s", error.strerror)
        self._loop.remove_reader(self._listener.fileno())
        self._pause = self._loop.call_later(PAUSE_SECONDS, self._resume_accepting)

    def _resume_accepting(self) -> None:
        self._pause = None
        self._loop.add_reader(self._listener.fileno(), self._accept)

    def stop_accepting(self) -> None:
        """Close the listener. Existing connections stay open."""
        if not self._is_accepting:
            return
        self._is_accepting = False
        if self._pause is not None:
            self._pause.cancel()
        self._loop.remove_reader(self._listener.fileno())
        self._listener.close()

    def close(self) -> None:
        """Abort all connections. The loop then calls their `connection_lost`."""
        self.stop_accepting()
        self._is_closed = True
        for transport in self._transports:
            transport.abort()
