"""The owner's side: tells its clients the node's state, and when the node leaves."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._ipc.loop import soon
from pyraft_fast._platform import peer_of
from pyraft_fast._server.clients.acceptor import ClientPort
from pyraft_fast._server.relay.channel import Channel, answer_frame, frame
from pyraft_fast._server.relay.code_stamp import CodeStamp
from pyraft_fast._server.relay.family import is_trusted
from pyraft_fast._server.relay.journal import Follower, Journal
from pyraft_fast._server.relay.rendezvous import GREETING, PROTOCOL
from pyraft_fast.future import Future

STATUS_SECONDS: Final = 0.2
CLOSE_SECONDS_MAX: Final = 0.5  # for clients to read their last answers


class Owner:
    """Serves clients from now on. Relay loop only.

    `resign` stops the node in this process for good. `hand_over` leaves it to a client whose code
    `is_newer`. With `is_takeover`, another process of this server has had the node before.
    """

    def __init__(
        self,
        journal: Journal,
        listener: socket.socket,
        server_pid: int,
        *,
        resign: Callable[[], None],
        is_newer: Callable[[CodeStamp], bool],
        hand_over: Callable[[], object],
        is_takeover: bool,
        is_dedicated: bool,
    ) -> None:
        self.journal = journal
        self.engine = journal.engine
        self.greeting = GREETING.pack(PROTOCOL, server_pid)
        self.resign = resign
        self.is_newer = is_newer
        self.hand_over = hand_over
        self._server_pid = server_pid
        self._is_takeover = is_takeover
        self._is_dedicated = is_dedicated
        self.clients: set[ClientChannel] = set()
        self.is_leaving = False
        self._is_server_done = False  # its first process has stopped using the node
        self.successor: CodeStamp | None = None  # the newer code to which the node moves
        self._port = ClientPort(asyncio.get_running_loop(), listener, lambda: ClientChannel(self))
        self._timer: asyncio.TimerHandle | None = None

    def report(self) -> None:
        """Send the node's status now, and regularly as long as there are clients."""
        if self._timer is not None:
            self._timer.cancel()
        if not self.clients:
            return
        self._timer = asyncio.get_running_loop().call_later(STATUS_SECONDS, self.report)
        status = {
            **self.engine.cluster_info(),
            "role": self.engine.role,
            "level": self.journal.store.level,
            "is_established": self._is_takeover or self.engine.has_been_ready,
        }
        data = frame("status", status)
        for client in self.clients:
            if client.has_space.is_set():
                client.send(data)

    def release(self, client: ClientChannel) -> None:
        """Hang up on a client that has said goodbye, once the node can do without it."""
        if self._is_dedicated and client.pid == self._server_pid:
            self._is_server_done = True
        if self.resign_if_unused():
            return  # it stays until the node has stopped
        if self._is_dedicated and self._are_clients_done() and self._can_step_down():
            # We cannot tell whether new workers will follow. If not, the server's container may
            # end right after this worker, and kill a leader that has had no time to hand over.
            close = client.transport.close
            self.engine.step_down().add_done_callback(lambda _: soon(client.loop, close))
        else:
            client.transport.close()

    def _are_clients_done(self) -> bool:
        return all(client.is_done for client in self.clients)

    def _can_step_down(self) -> bool:
        return self.engine.role == "leader" and len(self.engine.members.members) > 1

    def resign_if_unused(self) -> bool:
        """Stop the node if the server itself and all others are done. Returns whether they are."""
        is_unused = self._is_server_done and self._are_clients_done()
        if is_unused:
            self.resign()
        return is_unused

    def leave(self) -> None:
        """Tell the clients that the errors from now on are worth a retry with the next owner."""
        self.is_leaving = True
        for client in self.clients:
            client.announce_leave()

    async def close(self, ended: tuple[int, str] | None) -> None:
        """Disconnect the clients. With `ended`, an exit status and its reason, they stop too."""
        self._port.stop_accepting()
        for client in self.clients:
            if ended is not None:
                client.send(frame("ended", *ended))
            client.flush()
            client.transport.close()
        loop = asyncio.get_running_loop()
        until = loop.time() + CLOSE_SECONDS_MAX
        while self.clients and loop.time() < until:
            await asyncio.sleep(0.005)
        self._port.close()


class ClientChannel(Channel):
    """The connection to one client."""

    def __init__(self, owner: Owner) -> None:
        super().__init__()
        self._owner = owner
        self._follower: Follower | None = None
        self._started_at = 0.0  # by its `CodeStamp`
        self.pid = 0
        self.is_done = False  # it has said goodbye

    def announce_leave(self) -> None:
        """Tell the client that the node stops, and whether another one has newer code."""
        successor = self._owner.successor
        is_outdated = successor is not None and self._started_at < successor.taken_at
        self.send(frame("leaving", is_outdated))

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if not is_trusted(transport.get_extra_info("socket")):
            transport.abort()
            return
        self.pid = peer_of(transport.get_extra_info("socket"))[0]
        transport.write(self._owner.greeting)
        self._owner.clients.add(self)
        self._owner.report()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._owner.clients.discard(self)
        if self._follower is not None:
            self._follower.close()
        self._owner.resign_if_unused()

    def on_hello(self, files: dict[str, str], taken_at: float) -> None:
        owner, code = self._owner, CodeStamp(files, taken_at)
        self._started_at = taken_at
        if owner.is_leaving:
            self.announce_leave()
        elif owner.is_newer(code):
            owner.successor = code
            owner.leave()  # before this client's first call, which must not meet the old code
            owner.hand_over()

    def on_catch_up(self, number: int) -> None:
        def answer(done: Future) -> None:
            soon(self.loop, self.send, answer_frame(number, done.value))

        self._owner.engine.catch_up_here().add_done_callback(answer)

    def on_sync(self, number: int) -> None:
        self._follower = self._follower or Follower(self._owner.journal, self)
        self._follower.sync(number)

    def on_goodbye(self) -> None:
        self.is_done = True
        self._owner.release(self)

    def on_resign(self) -> None:
        self._owner.resign()
