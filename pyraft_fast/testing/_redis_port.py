"""A port on which Redis clients reach node 1 of a test cluster.

Sessions, caches and rate limiters bring their own clients, blocking or not, and most take only a
URL. So this is a real socket, and behind it is the server's own code for a connection.

Each client has two threads. One passes its input to the cluster, and runs the loop as a test's call
does. The other sends the output, so that a client that does not read never holds up the cluster.

A blocking command waits in real time, since another thread may be about to write. If its timeout
passes that way, the cluster's clock follows.
"""

import asyncio
import math
import select
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any, Final, Protocol

from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.clients.sockets.dispatcher import Dispatcher
from pyraft_fast.testing._replies import blocked_until

HOST: Final = "127.0.0.1"
INPUT_BYTES_MAX: Final = 64 * 1024  # in one piece
POLL_SECONDS: Final = 0.02  # between looks at a command that blocks
# A redirected client keeps these options. The others, such as a password, belong to its own server.
KEPT_OPTIONS: Final = (
    "client_name",
    "db",
    "decode_responses",
    "encoding",
    "encoding_errors",
    "legacy_responses",
    "protocol",
    "socket_timeout",
)


class PortOwner(Protocol):
    """The part of a cluster that its port uses."""

    def new_connection(self) -> Connection:
        """Return a connection to node 1."""

    def run_until(self, action: Callable[[], object], is_done: Callable[[], bool]) -> None:
        """Run `action` in the loop, and advance the clock until `is_done` or for a few seconds."""

    def advance_to(self, seconds: float) -> None:
        """Advance the clock to this time of the timeline, unless it is later already."""


class RedisPort:
    """Accepts clients at once. `errors` has the exceptions of its threads, which fail the test."""

    def __init__(self, owner: PortOwner) -> None:
        self._owner = owner
        self._listener = socket.create_server((HOST, 0))
        self.number: int = self._listener.getsockname()[1]
        self.errors: list[BaseException] = []
        self._lines: set[Line] = set()
        threading.Thread(target=self._accept, name="test cluster port", daemon=True).start()

    def _accept(self) -> None:
        with suppress(OSError):  # the port is closed
            while True:
                line = Line(self._listener.accept()[0], self._owner)
                self._lines.add(line)
                threading.Thread(target=self._serve, args=[line], daemon=True).start()

    def _serve(self, line: Line) -> None:
        try:
            line.serve()
        except BaseException as error:
            self.errors.append(error)
        finally:
            self._lines.discard(line)

    def disconnect_all(self) -> None:
        """End all connections, because their node stops. The caller holds the cluster's lock."""
        for line in [*self._lines]:
            line.abandon()

    def close(self) -> None:
        """Stop accepting clients, and end all connections."""
        _shut_down(self._listener)
        self._listener.close()
        self.disconnect_all()

    def redirect(self, client: Any) -> Callable[[], None]:
        """Give a client of redis-py a pool for this port. Returns a function that undoes that."""
        pool, connection = client.connection_pool, client.connection
        options = {
            name: value for name, value in pool.connection_kwargs.items() if name in KEPT_OPTIONS
        }
        # The last such base is the plain pool, without Sentinel. asyncio has a class of its own.
        *_, pool_class = (kind for kind in type(pool).__mro__ if kind.__name__ == "ConnectionPool")
        ours = pool_class(host=HOST, port=self.number, **options)
        vars(client).update(connection_pool=ours, connection=None)
        return partial(vars(client).update, connection_pool=pool, connection=connection)


class Line(asyncio.Transport):
    """One client's socket, as the server's `Connection` uses it."""

    def __init__(self, sock: socket.socket, owner: PortOwner) -> None:
        super().__init__({"peername": sock.getpeername(), "sockname": sock.getsockname()})
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = sock
        self._owner = owner
        self._output: SimpleQueue[bytes | None] = SimpleQueue()  # None ends it
        self._is_abandoned = False
        self._dispatcher: Dispatcher
        self._blocked: tuple[object, float] = (None, 0.0)  # a command, and when we first saw it

    def serve(self) -> None:
        """Pass on the client's input until either side closes the connection."""
        sender = threading.Thread(target=self._send, daemon=True)
        sender.start()
        try:
            self._owner.run_until(self._connect, lambda: True)
            while not self._is_abandoned and (data := self._receive()):
                self._run(partial(self._dispatcher.data_received, data))
            self._run(lambda: self._dispatcher.connection_lost(None))
        finally:
            self.close()
            sender.join()
            self._socket.close()

    def _connect(self) -> None:
        self._dispatcher = Dispatcher(self._owner.new_connection())
        self._dispatcher.connection_made(self)

    def _run(self, action: Callable[[], object]) -> None:
        def run_unless_abandoned() -> None:
            if not self._is_abandoned:
                action()

        if not self._is_abandoned:
            self._owner.run_until(run_unless_abandoned, self._is_at_rest)

    def _is_at_rest(self) -> bool:
        """Whether all commands are answered, or one of them waits for a change."""
        connection = self._dispatcher.connection
        if self._is_abandoned or connection.transport is None or connection.is_answered():
            return True
        return blocked_until(connection.state.parked) is not None

    def _receive(self) -> bytes:
        """Wait for input, and meanwhile let blocked commands time out. Returns b"" at the end."""
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        while not self._dispatcher.connection.is_answered() and not poll.poll(POLL_SECONDS * 1000):
            self._time_out()
        with suppress(OSError):
            return self._socket.recv(INPUT_BYTES_MAX)
        return b""

    def _time_out(self) -> None:
        waiter: Any = self._dispatcher.connection.state.parked
        until = blocked_until(waiter)
        if until is None or until == math.inf:
            return
        if self._blocked[0] is not waiter:
            self._blocked = waiter, time.monotonic()
        if time.monotonic() - self._blocked[1] >= until - waiter.born:
            self._owner.advance_to(until)

    def _send(self) -> None:
        with suppress(OSError):  # the client has left
            while (data := self._output.get()) is not None:
                self._socket.sendall(data)
        _shut_down(self._socket)

    def abandon(self) -> None:
        """Disconnect the client without a word to its node, which has stopped."""
        self._is_abandoned = True
        self.abort()

    # As in asyncio.Transport. A test's output is small, so we need no flow control.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._output.put(bytes(data))

    def close(self) -> None:
        self._output.put(None)

    def abort(self) -> None:
        _shut_down(self._socket)

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing."""

    def pause_reading(self) -> None:
        """Do nothing."""

    def resume_reading(self) -> None:
        """Do nothing."""


def _shut_down(sock: socket.socket) -> None:
    """Wake the threads that wait for a socket, which may be closed already."""
    with suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)
