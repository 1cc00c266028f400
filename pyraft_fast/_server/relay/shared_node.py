"""The state of a shared node in one process: as a client, as the owner, or each in turn.

Two threads do the work. One runs an event loop for the sockets. In a client, the other waits for
the owner to end, and then races the other clients for the folder's lock.

When a client has newer code, as after a reload, the owner's second thread stops the node and makes
the process a client. An old worker may live on for long, for example while it serves a stream.

With `dedicated`, the process that wins the lock forks the owner instead, and remains a client. That
owner stops when its last client has gone, or has newer code.

A forked child of a process that had started the node is a client from its first call on. It never
takes over, since it has inherited the node in whatever state the fork found it.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._calling.program import ProgramSender
from pyraft_fast._ipc.loop import LoopThread, soon
from pyraft_fast._ipc.os_threads import has_greenlets, wait_for_thread
from pyraft_fast._platform import peer_of
from pyraft_fast._server.host import Host
from pyraft_fast._server.process import forks, startup
from pyraft_fast._server.process.engine import Engine, RemoteEngine
from pyraft_fast._server.process.service import WorkerPort
from pyraft_fast._server.relay import family, rendezvous
from pyraft_fast._server.relay.channel import Channel, frame
from pyraft_fast._server.relay.code_stamp import stamp_code
from pyraft_fast._server.relay.dedicated import Launch
from pyraft_fast._server.relay.journal import Journal
from pyraft_fast._server.relay.links import LocalLink, OwnerLink
from pyraft_fast._server.relay.owner import Owner
from pyraft_fast._server.relay.remote import RemoteNode
from pyraft_fast._storage.lock import LOCK_POLL_SECONDS, LOCK_SECONDS, lock_folder
from pyraft_fast._storage.names import calls_socket_name, socket_name
from pyraft_fast.errors import ConfigError, RaftException, StartError
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines

BUSY_SECONDS_MAX: Final = 30.0  # that a starting process waits for the owner's greeting
GOODBYE_SECONDS_MAX: Final = 30.0  # that the last worker waits for a dedicated node to stop
PAUSE_SECONDS: Final = 0.1  # before a takeover: the whole server may be about to stop
OUTDATED_SECONDS: Final = 3.0  # that processes with old code leave the lock to those with new code
STARTS_MAX: Final = 3  # in a takeover; the last owner's ports may still be closing


class SharingHost(Host, Protocol):
    """The node as this module sees it."""

    @property
    def engine(self) -> Engine: ...

    @property
    def machines(self) -> Machines: ...

    def shutdown(self) -> None:
        """Begin to stop the node in this process."""

    def join(self) -> bool:
        """Wait until it has stopped."""


class SharedNode:
    """One run of a shared node, from `enter` to `close`.

    `serve` starts the node itself. `stop_serving` stops it, and calls its argument as soon as the
    node's own tasks and services have ended. `serve_forked` is `serve` for a new process, and
    calls its argument first.
    """

    def __init__(
        self, node: SharingHost, sender: ProgramSender, serve: Callable[[], None],
        stop_serving: Callable[[Callable[[], None]], None], has_started: threading.Event,
        serve_forked: Callable[[Callable[[], None]], None],
    ) -> None:  # fmt: skip
        self._node = node
        self._engine = node.engine
        self._sender = sender
        self._serve, self._stop_serving = serve, stop_serving
        self._serve_forked = serve_forked
        self._is_dedicated = node.engine.settings.dedicated
        self._code = stamp_code()
        self._folder = node.engine.settings.folder
        self._server_pid = family.server_pid()
        self._forsaken: list[object] = []  # what a fork has left us; it must never be finalized
        self._is_child = False
        self._has_started = has_started
        self._reset()
        forks.watch(self)

    def _reset(self) -> None:
        self._thread: LoopThread | None = None
        self._standby: threading.Thread | None = None
        self._is_ending = threading.Event()
        self._locks: dict[str, threading.Lock] = {}
        self._lock_fd = -1
        self._listener: socket.socket | None = None
        self._owner: Owner | None = None
        self._remote: RemoteNode | None = None
        self._link: OwnerLink | None = None
        self._local: LocalLink | None = None
        self._is_outdated = Future(("outdated",))  # False once we stop anyway
        self._defers_until = 0.0  # see `OUTDATED_SECONDS`

    @property
    def is_relay_client(self) -> bool:
        """Whether the node is not this process's to run."""
        return self._lock_fd < 0

    @property
    def _joining(self) -> threading.Lock:
        """Held during a takeover, or while a child joins.

        It is made on first use, because gunicorn's workers turn to gevent only after the fork.
        """
        return self._locks.setdefault("joining", threading.Lock())

    # Starting

    def enter(self) -> bool:
        """Become the owner, who must then start the node, or a client. Returns True for the owner.

        Raises StartError if another program has the folder.
        """
        if self._is_dedicated and has_greenlets():
            raise ConfigError("a dedicated node needs real threads; remove that setting, or gevent")
        startup.make_folder(self._folder)
        connection = self._find_at_start()
        self._thread = LoopThread(f"pyraft-relay-{self._node.nid}")
        if connection is None and self._is_dedicated:
            connection = self._launch()
        if connection is None:
            self._own()
        else:
            self._become_client(connection)
        return connection is None

    def _find(self) -> socket.socket | None:
        """Connect to the owner, or lock the folder and return None.

        Raises StartError if neither is possible now, and TimeoutError if the owner is busy.
        """
        try:
            if self._is_child:
                raise StartError("no process has it")
            if time.monotonic() < self._defers_until:
                raise StartError("it is moving to a worker with newer code")
            self._lock_fd = lock_folder(self._folder, self._node.nid, 0.0)
        except StartError:
            connection = rendezvous.connect(self._folder, self._node.nid, self._server_pid)
            if connection is None:
                raise
            return connection
        return None

    def _find_at_start(self) -> socket.socket | None:
        began = time.monotonic()
        until = began + LOCK_SECONDS
        while True:
            try:
                connection = self._find()
            except StartError:
                if time.monotonic() >= until:
                    raise
            except TimeoutError:
                if time.monotonic() >= began + BUSY_SECONDS_MAX:
                    raise StartError(
                        f"the process that has node {self._node.nid} in {self._folder} is silent"
                    ) from None
                until = time.monotonic() + LOCK_SECONDS
            else:
                if connection is None or peer_of(connection)[0] != family.reloader_pid():
                    return connection
                rendezvous.dismiss(connection)  # our reloader would keep the old code forever
                until = time.monotonic() + LOCK_SECONDS
            time.sleep(LOCK_POLL_SECONDS)

    def _own(self) -> None:
        """Serve clients. We keep the lock until they are told to look for a new owner."""
        node, engine = self._node, self._engine
        engine.lock = lambda: os.dup(self._lock_fd)
        try:
            for_calls = rendezvous.listen(self._folder, calls_socket_name(node.nid))
            engine.worker_port = WorkerPort(for_calls, family.is_trusted)
            listener = self._listener = rendezvous.listen(self._folder, socket_name(node.nid))
        except OSError as error:
            if self._is_dedicated:
                raise StartError(f"cannot create a socket in {self._folder}: {error}") from None
            node.log_warn(
                f"cannot create a socket in {self._folder}, so only one worker can run: {error}"
            )
            return

        def serve() -> None:
            journal = Journal(engine, node.machines, node.store, asyncio.get_running_loop())
            self._owner = Owner(
                journal, listener, self._server_pid, node.shutdown, self._code, hand_over
            )

        self._is_outdated = Future(("outdated",))
        hand_over = node.shutdown if self._is_dedicated else partial(self._is_outdated.set, True)
        self._run(serve)
        if not self._is_dedicated:
            self._start_standby(self._hand_over, self._is_outdated)

    def _start_standby(self, function: Callable[..., None], *given: object) -> None:
        name = f"pyraft-standby-{self._node.nid}"
        self._standby = threading.Thread(target=function, args=given, name=name, daemon=True)
        self._standby.start()

    def _hand_over(self, is_outdated: Future) -> None:
        """Once a client has newer code, stop the node here and work through that one."""

        def hold_calls() -> None:
            if self._local is not None:
                self._local.is_leaving = True
            self._run(self._use_remote().use, None)

        if not is_outdated.get(None):
            return
        self._has_started.wait()
        with self._joining:
            if self._is_ending.is_set():
                return
            self._node.log_info(f"process {os.getpid()} leaves the node to one with newer code")
            self._stop_serving(hold_calls)
            self._disown(None)
            self._defers_until = time.monotonic() + OUTDATED_SECONDS
            self._become_client(None)

    def _disown(self, ended: tuple[int, str] | None) -> None:
        """Disconnect the clients and release the lock, after the node has stopped."""
        if self._listener is not None:
            rendezvous.remove(self._folder, socket_name(self._node.nid))
        if self._engine.worker_port is not None:
            rendezvous.remove(self._folder, calls_socket_name(self._node.nid))
            self._engine.worker_port.listener.close()
            self._engine.worker_port = None
        if self._owner is not None:
            self._run(self._owner.close, ended)
        self._node.machines.feed.listener = self._engine.lock = None
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
        self._listener, self._owner, self._lock_fd = None, None, -1

    def _run(self, function: Callable[..., object], *given: object) -> Any:
        """Call a function or a coroutine function in the loop, and wait for its result."""
        done = Future((function.__name__,))

        async def run() -> None:
            try:
                result = function(*given)
                done.set(await result if inspect.isawaitable(result) else result)
            except BaseException as error:
                done.set(error)

        if self._thread is None:
            return None
        loop = self._thread.loop
        loop.call_soon_threadsafe(lambda: loop.create_task(run()))
        return done.get()

    # A dedicated process

    def _launch(self) -> socket.socket:
        """Pass the lock to a new process, and connect to it. Raises StartError and ConfigError."""
        # Our loop forks it, so that no change to the mirror is half done.
        with contextlib.closing(self._run(Launch, self, self._lock_fd)) as launch:
            launch.wait_started()
            connection, nid = None, self._node.nid
            with contextlib.suppress(TimeoutError):
                connection = rendezvous.connect(
                    self._folder, nid, self._server_pid, BUSY_SECONDS_MAX
                )
        if connection is None:
            raise StartError(f"the new process of node {nid} does not answer")
        os.close(self._lock_fd)
        self._lock_fd = -1
        return connection

    def start_dedicated(self, lock_fd: int) -> None:
        """See `dedicated.DedicatedNode`."""
        self._is_child = False  # `forked` has made this process a client
        self._engine.remote = None
        self._lock_fd = lock_fd
        self._thread = LoopThread(f"pyraft-relay-{self._node.nid}")
        self._serve_forked(self._own)

    def serve_workers(self) -> None:
        """See `dedicated.DedicatedNode`."""
        owner, thread = self._owner, self._thread
        if owner is not None and thread is not None:  # otherwise it has stopped already
            soon(thread.loop, owner.end_with_clients)
        self._node.join()

    # As a client

    def _use_remote(self) -> RemoteNode:
        def make() -> RemoteNode:
            node = self._node
            connect = partial(rendezvous.connect_for_calls, self._folder, node.nid)
            return RemoteNode(node.store, node.machines, self._sender, connect)

        remote = self._remote = self._remote or self._run(make)
        self._engine.remote = lambda: remote
        return remote

    def _become_client(self, connection: socket.socket | None) -> RemoteNode:
        self._node.machines.feed.listener = None
        self._node.machines.feed.has_ended = False
        remote = self._use_remote()
        self._start_standby(self._stand_by, remote, connection)
        return remote

    def _stand_by(self, remote: RemoteNode, connection: socket.socket | None) -> None:
        while connection is not None or not self._is_ending.is_set():
            if connection is not None:
                self._follow(remote, connection)
                connection = None
                self._is_ending.wait(PAUSE_SECONDS)
                continue
            try:
                connection = self._find()
            except (StartError, TimeoutError) as error:
                remote.lines.trouble = str(error).partition(";")[0]
                self._is_ending.wait(LOCK_POLL_SECONDS)
                continue
            if connection is None:
                with self._joining:
                    if not self._is_ending.is_set():
                        connection = self._take_over(remote)
                if connection is None:
                    return

    def _follow(self, remote: RemoteNode, connection: socket.socket) -> None:
        """Use this owner until it ends."""

        async def connect() -> OwnerLink:
            link = self._link = OwnerLink(remote.mirror, remote.report)
            loop = asyncio.get_running_loop()
            await loop.connect_accepted_socket(lambda: link, connection)
            link.send(frame("hello", *self._code))
            remote.use(link)
            if self._is_ending.is_set():
                self._disconnect()
            return link

        pid = peer_of(connection)[0]
        self._node.log_info(f"process {os.getpid()} works through the node in process {pid}")
        connection.setblocking(False)
        link = self._run(connect)
        ended = link.closed.get()
        if link.is_outdated:
            self._defers_until = time.monotonic() + OUTDATED_SECONDS
        self._run(remote.use, None)
        if ended is not None:
            self._is_ending.set()
            status, reason = ended
            if status:
                self._node.fail(reason, status)
            else:
                self._node.shutdown()

    def _take_over(self, remote: RemoteNode) -> socket.socket | None:
        """Start the node again. Returns the connection to it, if it is in a new process."""
        node = self._node
        if self._is_dedicated:
            node.log_info(f"process {os.getpid()} starts a new process for the node")
        else:
            node.log_info(f"process {os.getpid()} takes over the node")
            self._own()
        for left in reversed(range(STARTS_MAX)):
            try:
                if self._is_dedicated:
                    return self._launch()
                self._serve()
                break
            except RaftException as error:
                if not left and not self._is_ending.is_set():
                    node.fail(str(error), 1)
                if not left or self._is_ending.wait(LOCK_SECONDS / STARTS_MAX):
                    return None
        self._local = LocalLink(self._engine)
        self._run(remote.use, self._local, self._step_aside)
        return None

    def _step_aside(self) -> None:
        """Our own node is ready, so new calls go to it directly."""
        if self._local is not None and not self._local.is_leaving:
            self._engine.remote = None

    def _disconnect(self) -> None:
        link = self._link
        if link is None or link.transport is None:
            return
        if self._is_dedicated:
            link.send(frame("goodbye"))
            link.loop.call_later(GOODBYE_SECONDS_MAX, link.transport.abort)
        else:
            link.transport.abort()

    # Stopping

    def stop_takeover(self) -> None:
        """Begin no takeover from now on. Wait for one that has begun, but not for its data."""
        self._is_ending.set()
        while not self._joining.acquire(timeout=PAUSE_SECONDS):
            if self._engine.is_starting:
                self._engine.stop()
        self._joining.release()

    def withdraw(self) -> None:
        """Stop being a client, and announce that the node stops if it runs here."""
        self.stop_takeover()
        if self._remote is not None:
            self._run(self._remote.close)
            self._run(self._disconnect)
        self._is_outdated.set(False)
        if self._standby is not None:
            wait_for_thread(self._standby)
        if self._owner is not None:
            self._run(self._owner.leave)

    def close(self, ended: tuple[int, str] | None) -> None:
        """Release everything, after the node has stopped. See `Owner.close` for `ended`."""
        self._is_outdated.set(False)
        self._disown(ended)
        self._engine.remote = None
        if self._thread is not None:
            self._thread.stop()
        self._reset()
        self._is_child = False

    # Forks

    def forked(self) -> None:
        """In a forked child: let go of the parent's lock and sockets."""
        if self._thread is None and not self._is_child:
            return
        channels: Sequence[Channel | None] = [self._link, *getattr(self._owner, "clients", ())]
        fds = [channel.fd for channel in channels if channel is not None]
        fds += [] if self._listener is None else [self._listener.fileno()]
        fds += [] if self._remote is None else self._remote.lines.descriptors()
        if self._engine.worker_port is not None:
            self._engine.worker_port.listener.close()
            self._engine.worker_port = None
        forks.release([fd for fd in fds if fd >= 0])
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
        if self._thread is not None:
            self._thread.loop.set_exception_handler(lambda *_: None)  # its tasks never finish
        self._forsaken.append(dict(vars(self)))
        self._reset()
        self._is_child = True
        self._engine.remote = self._join_as_child

    def _join_as_child(self) -> RemoteEngine | None:
        with self._joining:
            if self._remote is None and not self._is_ending.is_set():
                self._thread = LoopThread(f"pyraft-relay-{self._node.nid}")
                self._become_client(None).has_status.wait(rendezvous.GREETING_SECONDS)
        return self._remote
