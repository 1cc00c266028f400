"""The owner's side: tells its clients the node's state, and when the node leaves."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._ipc.loop import soon
from pyraft_fast._server.clients.acceptor import ClientPort
from pyraft_fast._server.relay.channel import Channel, answer_frame, frame
from pyraft_fast._server.relay.code_stamp import CodeStamp
from pyraft_fast._server.relay.family import is_trusted
from pyraft_fast._server.relay.journal import Follower, Journal
from pyraft_fast._server.relay.rendezvous import GREETING, PROTOCOL
from pyraft_fast.future import Future

STATUS_SECONDS: Final = 0.2
CLOSE_SECONDS_MAX: Final = 0.5  # for clients to read their last answers
INFO_FIELDS: Final = (
    "index", "leader_addr", "leader_nid", "members", "process_id", "snapshot_index", "state",
    "term",
)  # fmt: skip


class Owner:
    """Serves clients from now on. Relay loop only.

    `resign` stops the node in this process for good. `hand_over` leaves it to a client whose code
    replaces `code`.
    """

    def __init__(
        self, journal: Journal, listener: socket.socket, server_pid: int,
        resign: Callable[[], None], code: CodeStamp, hand_over: Callable[[], object],
    ) -> None:  # fmt: skip
        self.journal = journal
        self.engine = journal.engine
        self.greeting = GREETING.pack(PROTOCOL, server_pid)
        self.resign, self.code, self.hand_over = resign, code, hand_over
        self.clients: set[ClientChannel] = set()
        self.is_leaving = False
        self._needs_clients = False
        self.successor: CodeStamp | None = None  # the newer code to which the node moves
        self._port = ClientPort(asyncio.get_running_loop(), listener, lambda: ClientChannel(self))
        self._timer: asyncio.TimerHandle | None = None

    def report(self) -> None:
        """Send the node's status now, and regularly as long as there are clients."""
        if self._timer is not None:
            self._timer.cancel()
        if self.clients:
            info = self.engine.info()
            status: dict[str, object] = {name: info[name] for name in INFO_FIELDS if name in info}
            level = self.journal.store.level
            data = frame("status", {**status, "role": self.engine.role, "level": level})
            for client in self.clients:
                if client.has_space.is_set():
                    client.send(data)
            self._timer = asyncio.get_running_loop().call_later(STATUS_SECONDS, self.report)

    def end_with_clients(self) -> None:
        """Stop the node as soon as no client uses it."""
        self._needs_clients = True
        self.resign_if_unused()

    def resign_if_unused(self) -> bool:
        """Apply the rule of `end_with_clients`. Returns whether the node stops for that reason."""
        is_unused = self._needs_clients and all(client.is_done for client in self.clients)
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
        self._code = owner.code
        self.is_done = False  # it has said goodbye

    def announce_leave(self) -> None:
        """Tell the client that the node stops, and whether another one has newer code."""
        successor = self._owner.successor
        self.send(frame("leaving", successor is not None and successor.replaces(self._code)))

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if not is_trusted(transport.get_extra_info("socket")):
            transport.abort()
            return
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
        self._code = code
        if owner.is_leaving:
            self.announce_leave()
        elif code.replaces(owner.code):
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
        """The last worker stays until the node has stopped, since its container may end with it."""
        self.is_done = True
        if not self._owner.resign_if_unused():
            self.transport.close()

    def on_resign(self) -> None:
        self._owner.resign()
