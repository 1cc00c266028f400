"""The owner's end of the control socket, whose messages `channel` lists.

Clients must know the node's role and members, whether it is ready for their calls, and when it is
about to stop. `Owner` tells them, through a `ClientChannel` for each.

This is also where a reload is noticed, since each client says which code it has. An owner that is a
worker hands the node over as soon as a client has newer code. A dedicated process asks its
`Succession`, and until it is replaced, tells newer workers that the node is not ready.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._ipc.loop import soon
from pyraft_fast._runtime.platform import is_running, peer_of
from pyraft_fast._server.clients.sockets.acceptor import ClientPort
from pyraft_fast._server.process.exits import FinalExit
from pyraft_fast._server.shared_node.channel import Channel, answer_frame, frame
from pyraft_fast._server.shared_node.code_stamp import CodeStamp
from pyraft_fast._server.shared_node.dedicated import Request
from pyraft_fast._server.shared_node.family import is_trusted
from pyraft_fast._server.shared_node.farewell import prepare_for_exit
from pyraft_fast._server.shared_node.publisher import Publisher, Subscriber
from pyraft_fast._server.shared_node.rendezvous import GREETING, PROTOCOL
from pyraft_fast._server.shared_node.succession import ConnectedProcess, Succession
from pyraft_fast.errors import TryAgain
from pyraft_fast.future import Future

STATUS_SECONDS: Final = 0.2
CLOSE_SECONDS_MAX: Final = 0.5  # for clients to read their last answers
# The reasons for which the readiness probe fails during a reload.
REPLACING: Final = "a new process is importing the program, and will take over the node"
OVERLAPPING: Final = "the web server has workers of a newer release; it may be reloading"
NO_PROCESSES: Final = "the web server has no workers; it may be reloading"


class Owner:
    """Accepts clients on `listener`, and serves them until `close`. Relay loop only.

    `resign` stops the node in this process for good. `is_newer` compares a client's code with ours,
    and `hand_over` begins a handover. A dedicated process uses its `succession` in place of those
    two. With `is_takeover`, another process of this server has had the node before.
    """

    def __init__(
        self,
        publisher: Publisher,
        listener: socket.socket,
        server_pid: int,
        *,
        resign: Callable[[], None],
        is_newer: Callable[[CodeStamp], bool],
        hand_over: Callable[[], object],
        is_takeover: bool,
        succession: Succession | None,
    ) -> None:
        self.publisher = publisher
        self.engine = publisher.engine
        self.greeting = GREETING.pack(PROTOCOL, server_pid)
        self.resign = resign
        self._is_newer = is_newer
        self._hand_over = hand_over
        self._server_pid = server_pid
        self._is_takeover = is_takeover
        self._succession = succession
        self._is_dedicated = succession is not None
        self.clients: set[ClientChannel] = set()
        self.is_leaving = False
        self._is_server_done = False  # the server's first process has said goodbye
        self._newer_code: CodeStamp | None = None  # that of the client that caused a handover
        self._port = ClientPort(asyncio.get_running_loop(), listener, lambda: ClientChannel(self))
        self._timer: asyncio.TimerHandle | None = None
        # Prepares the node for being killed, after the last worker has left.
        self._farewell: asyncio.Task[None] | None = None
        # Workers that have said goodbye but still run. The server cannot end before they do, so the
        # farewell holds back the writes of handlers for at least that long.
        self._exiting_pids: set[int] = set()
        self.note_reload()

    def admit(self, client: ClientChannel, code: CodeStamp, request: Request | None) -> bool:
        """Whether a new client may use this node. If it has newer code, the node will move."""
        if self._succession is not None:
            process = self._succession.meet(code, request)

            # A child that this process has forked is a client too, but no worker. We know it by its
            # lack of a `Request`. A client with a newer release counts even without one: that
            # release may have turned `dedicated` off, and we must then stop so that a worker
            # can take over.
            if request is not None or process.change:
                client.process = process
                self._end_farewell()
            return not process.change

        if not self._is_newer(code):
            return True
        self._newer_code = code
        self.leave()
        self._hand_over()
        return False

    def is_outdated(self, started_at: float) -> bool:
        """Whether a client that started at that time must leave the lock to newer code."""
        if self._succession is not None:
            # If a successor is waiting, all clients must leave the lock to it. Otherwise, a client
            # is outdated if it started before the first worker with a newer release.
            newer = [one.started_at for one in self.clients if one.process and one.process.change]
            return self._succession.has_successor or started_at < min(newer, default=0.0)
        return self._newer_code is not None and started_at < self._newer_code.taken_at

    def note_reload(self) -> None:
        """Show the current workers to a dedicated node's `Succession`, and update its readiness.

        The probe fails during a reload. Otherwise a rolling deployment would take the old node's
        health as proof that the new release works.
        """
        if self._succession is None or self.is_leaving:
            return
        processes = self._processes()
        self._succession.follow(processes)

        if self._succession.is_due.is_set():
            self.engine.status.report_reload(REPLACING)
        elif any(process.change for process in processes):
            self.engine.status.report_reload(OVERLAPPING)
        elif processes:
            self.engine.status.report_reload("")
        else:
            self.engine.status.report_reload(NO_PROCESSES)

    def _processes(self) -> list[ConnectedProcess]:
        return [client.process for client in self.clients if client.process and not client.is_done]

    def report(self) -> None:
        """Update and send the node's status now, and regularly as long as there are clients."""
        if self._timer is not None:
            self._timer.cancel()
        if not self.clients:
            return
        self._timer = asyncio.get_running_loop().call_later(STATUS_SECONDS, self.report)

        # Forget a worker soon after its exit, because another process may get its pid.
        self._exiting_pids = set(filter(is_running, self._exiting_pids))
        if self._succession is not None:
            self._succession.check_process_variables()
            self.note_reload()

        status = {
            **self.engine.status.cluster_info(),
            "role": self.engine.status.role,
            "level": self.publisher.store.level,
            "is_established": self._is_takeover or self.engine.calls.has_been_ready,
        }
        if self._succession is not None:
            status["is_superseded"] = self._succession.is_superseded
            status["is_saving"] = self._farewell is not None and not self._farewell.done()

        # Skip a client that is not reading. A later status makes up for this one.
        data = frame("status", status)
        for client in self.clients:
            if client.has_space.is_set():
                client.send(data)

    def release(self, client: ClientChannel) -> None:
        """Hang up on a client that has said goodbye, once the node can do without it."""
        # The server's first process is a client if it has started the node itself, as in a server
        # with one process. Its goodbye means that the server is ending.
        if self._is_dedicated and client.pid == self._server_pid:
            self._is_server_done = True
        if self.resign_if_unused():
            return  # The client stays connected until the node has stopped.

        if client.process is not None:
            self._exiting_pids.add(client.pid)
        if client.process is None or self._processes():
            client.hang_up()
            return

        # This was the last worker, so the server may end, and this process be killed with it. We
        # keep the worker waiting during a *farewell*, in which the node gives up its leadership and
        # writes a snapshot if it needs one. The arrival of a new worker cancels that.
        self._end_farewell()
        farewell = prepare_for_exit(self.engine, self._exiting_pids, client.hang_up)
        self._farewell = client.loop.create_task(farewell)
        self._farewell.add_done_callback(lambda _: client.hang_up())

    def _end_farewell(self) -> None:
        if self._farewell is not None:
            self._farewell.cancel()

    def resign_if_unused(self) -> bool:
        """Stop the node and return True if all clients are done, the server's first process too."""
        is_unused = self._is_server_done and all(client.is_done for client in self.clients)
        if is_unused:
            self.resign()
        return is_unused

    def leave(self) -> None:
        """Tell the clients that the errors from now on are worth a retry with the next owner."""
        self.is_leaving = True
        for client in self.clients:
            client.announce_leave()

    async def close(self, ended: FinalExit | None) -> None:
        """Disconnect the clients. With `ended`, they stop too."""
        self._port.stop_accepting()
        self._end_farewell()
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
        self._subscriber: Subscriber | None = None
        self.started_at = 0.0  # by its `CodeStamp`
        self._is_refused = False  # it has newer code, so it must wait for the next owner
        self.pid = 0
        self.process: ConnectedProcess | None = None  # set for the workers of a dedicated node
        self.is_done = False  # it has said goodbye

    def announce_leave(self) -> None:
        """Tell the client that the node stops, and whether to leave the lock to newer code."""
        self.send(frame("leaving", self._owner.is_outdated(self.started_at)))

    def hang_up(self) -> None:
        if self.transport is not None:
            self.transport.close()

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
        if self._subscriber is not None:
            self._subscriber.close()
        self._owner.note_reload()
        self._owner.resign_if_unused()

    def on_hello(self, files: dict[str, str], taken_at: float, request: str = "") -> None:
        owner = self._owner
        self.started_at = taken_at
        if owner.is_leaving:
            self.announce_leave()
        else:
            decoded = Request.decode(request) if request else None
            self._is_refused = not owner.admit(self, CodeStamp(files, taken_at), decoded)
        # Only workers with `dedicated` send a request, and only they wait for an admission.
        if request:
            self.send(frame("admission", not self._is_refused and not owner.is_leaving))
        owner.report()

    def on_waiting(self) -> None:
        """Note that a newer worker needs the node now, which starts the replacement."""
        if self.process is not None and self.process.mark_waiting():
            self._owner.note_reload()

    def on_superseded(self) -> None:
        """Note that a worker has an older release than ours, which only it can know."""
        if self.process is not None and self.process.mark_older():
            self._owner.note_reload()

    def on_catch_up(self, number: int) -> None:
        """Say whether the node is ready. A client sends no calls until this has succeeded."""

        def answer(done: Future) -> None:
            soon(self.loop, self.send, answer_frame(number, done.value))

        # Once we are leaving, the refusal is not needed: the client has been sent `leaving`, and
        # will not use this node even if the answer is a success.
        if self._is_refused and not self._owner.is_leaving:
            self.send(answer_frame(number, TryAgain(REPLACING)))
        else:
            self._owner.engine.calls.catch_up_here().add_done_callback(answer)

    def on_sync(self, number: int) -> None:
        """Bring the client's mirror up to date. The first request subscribes it to changes."""
        self._subscriber = self._subscriber or Subscriber(self._owner.publisher, self)
        self._subscriber.sync(number)

    def on_goodbye(self) -> None:
        self.is_done = True
        self._owner.note_reload()
        self._owner.release(self)

    def on_resign(self) -> None:
        self._owner.resign()
