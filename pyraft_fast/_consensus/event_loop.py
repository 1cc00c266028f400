"""The event loop of the consensus process: asyncio for what is rare, and a `Poller` for the rest.

Dialling, joining and snapshots are coroutines. But connected sockets, wakeups, ticks and turns are
handled inside the loop's `select`, so that steady replication never reaches asyncio's Python code.

The simulator, the tests and systems without epoll use other loops. There, `poller_of` gives the
same interface on top of asyncio's.
"""

import asyncio
import contextlib
import math
import selectors
import socket
from collections.abc import Callable
from typing import Any

from pyraft_fast._ipc.system import System
from pyraft_fast._native._poller import Poller, SocketTransport, Timer


class _Selector(selectors.DefaultSelector):
    """Runs the poller for as long as asyncio would wait."""

    def __init__(self, on_error: Callable[[Exception], None]) -> None:
        super().__init__()
        self.poller = Poller(self.fileno(), on_error)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        is_ready = self.poller.run(math.inf if timeout is None else timeout)
        return super().select(0) if is_ready else []


class ConsensusLoop(asyncio.SelectorEventLoop):
    """An asyncio loop whose sockets belong to its `poller`. Protocols must be buffered ones."""

    def __init__(self) -> None:
        selector = _Selector(self._report)
        self.poller = selector.poller
        super().__init__(selector)

    def call_soon(self, *given: Any, **named: Any) -> asyncio.Handle:  # type: ignore[override]
        self.poller.interrupt()
        return super().call_soon(*given, **named)

    def call_at(self, *given: Any, **named: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        self.poller.interrupt()
        return super().call_at(*given, **named)

    def _report(self, error: Exception) -> None:
        self.call_exception_handler({"message": "a callback failed", "exception": error})

    def _make_socket_transport(
        self,
        sock: socket.socket,
        protocol: asyncio.BufferedProtocol,
        waiter: asyncio.Future[None] | None = None,
        **_: Any,
    ) -> SocketTransport:
        """Override asyncio's factory for accepted and dialled connections."""
        extra: dict[str, Any] = {"socket": sock}
        with contextlib.suppress(OSError):  # it is closed already, or it is the pipe
            extra["peername"] = sock.getpeername()
            extra["sockname"] = sock.getsockname()
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        transport = SocketTransport(self.poller, self, sock, protocol, extra)

        def begin() -> None:
            transport.resume_reading()
            if waiter is not None and not waiter.done():
                waiter.set_result(None)
            protocol.connection_made(transport)  # type: ignore[arg-type]

        self.call_soon(begin)
        return transport


class _LoopTimer(Timer):
    def __init__(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
        self._loop = loop
        self._callback = callback
        self._handle: asyncio.TimerHandle | None = None

    def set(self, when: float) -> None:
        self.cancel()
        self._handle = self._loop.call_at(when, self._callback)

    def cancel(self) -> None:
        if self._handle is not None:
            self._handle.cancel()


class LoopPoller(Poller):
    """A `Poller` that leaves the waiting to any other loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, system: System) -> None:
        self._loop = loop
        self._system = system

    def time(self) -> float:
        return self._loop.time()

    def steady_ms(self) -> int:
        return self._system.steady_ms()

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._loop.call_soon(callback)

    def timer(self, callback: Callable[[], None]) -> Timer:
        return _LoopTimer(self._loop, callback)

    def add_wakeup(self, fd: int, callback: Callable[[], None]) -> None:
        def on_readable() -> None:
            self._system.clear(fd)
            callback()

        self._loop.add_reader(fd, on_readable)

    def remove_wakeup(self, fd: int) -> None:
        self._loop.remove_reader(fd)


def poller_of(system: System) -> Poller:
    """The poller of the running loop."""
    loop = asyncio.get_running_loop()
    return loop.poller if isinstance(loop, ConsensusLoop) else LoopPoller(loop, system)
