"""Answers the workers while a dedicated process imports the program, so that they can start.

The import may take many seconds, in which the folder is locked but there is no `Owner` yet. A
worker's `start` blocks until it is greeted. So the greeter accepts its connection, and says that
the node is not ready. When the real owner listens, the greeter hangs up, and the workers reconnect.
"""

import asyncio
import socket
from typing import Any

from pyraft_fast._ipc.loop import LoopThread
from pyraft_fast._server.clients.sockets.acceptor import ClientPort
from pyraft_fast._server.process.startup import CLIENT_BACKLOG
from pyraft_fast._server.shared_node.channel import Channel, answer_frame, frame
from pyraft_fast._server.shared_node.family import is_trusted
from pyraft_fast._server.shared_node.rendezvous import GREETING, PROTOCOL
from pyraft_fast.errors import TryAgain


class Greeter:
    """Stands in for the `Owner`, in a thread of its own."""

    def __init__(self, listener: socket.socket, server_pid: int, is_takeover: bool) -> None:
        # The launching worker has called `listen` already. We repeat it, because clients see the
        # last process that did so as their peer.
        listener.listen(CLIENT_BACKLOG)
        # The greeting names our protocol and server. `is_established` says that the node has run in
        # this server before, so that a worker's startup need not wait until it is ready.
        self._greeting = GREETING.pack(PROTOCOL, server_pid)
        self._greeting += frame("status", {"is_established": is_takeover})
        self._thread = LoopThread("pyraft-greeter")
        opening = asyncio.run_coroutine_threadsafe(self._open(listener), self._thread.loop)
        self._port = opening.result()

    async def _open(self, listener: socket.socket) -> ClientPort:
        return ClientPort(self._thread.loop, listener, lambda: WaitingClient(self._greeting))

    def close(self) -> None:
        """Hang up, so that the workers look for the owner again."""
        self._thread.loop.call_soon_threadsafe(self._port.close)
        self._thread.stop()


class WaitingClient(Channel):
    """The connection to one worker.

    It needs only a few of the messages in `channel`. A worker sends no `sync` until a `catch_up`
    has succeeded, and no `waiting` or `superseded` since our status lacks `is_superseded`.
    """

    def __init__(self, greeting: bytes) -> None:
        super().__init__()
        self._greeting = greeting

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if is_trusted(transport.get_extra_info("socket")):
            transport.write(self._greeting)
        else:
            transport.abort()

    def on_hello(self, files: dict[str, str], taken_at: float, request: str = "") -> None:
        """Admit every worker. The real owner compares releases when the worker reconnects."""
        self.send(frame("admission", True))

    def on_catch_up(self, number: int) -> None:
        """Answer the worker's request `number`, which asks whether the node is ready."""
        self.send(answer_frame(number, TryAgain("its process is importing the program")))

    def on_goodbye(self) -> None:
        """Let a stopping worker go at once, since there is no node yet that must save first."""
        self.transport.close()
