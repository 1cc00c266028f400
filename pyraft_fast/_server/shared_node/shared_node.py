"""Takes one process through its roles for a shared node: client, owner, or each in turn.

The workers of a web server all start the same node, but only the one that locks its folder can run
it. That *owner* serves the others, its *clients*. The package's `__init__` defines the other terms.

    enter ─┬─ wins the lock ───► owner ── a client has newer code: `_hand_over` ──► client
           └─ finds an owner ──► client ── wins the lock later: `_take_over` ─────► owner

The standby thread makes both changes. In a client, it waits for the owner to end, and then races
the other clients for the lock. In an owner, it waits for a client with newer code. We cannot just
let the reload end the old owner, since that may live on for long, as when it serves a stream.

With `dedicated`, the process that wins the lock starts a new interpreter as the owner, and remains
a client. If that cannot import the node in this worker's release, the worker runs the node itself.

A forked child of a process that had started the node is a client from its first call on. It never
takes over, since it has inherited the node in whatever state the fork found it.
"""

import asyncio
import contextlib
import inspect
import json
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from pyraft_fast._calling.program import ProgramSender
from pyraft_fast._ipc.loop import LoopThread
from pyraft_fast._ipc.os_threads import has_greenlets, wait_for_thread
from pyraft_fast._runtime.platform import is_running, peer_of
from pyraft_fast._server.host import Host
from pyraft_fast._server.process import forks, startup
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.engine_calls import RemoteEngine
from pyraft_fast._server.process.exits import FinalExit
from pyraft_fast._server.process.service import ProcessPort
from pyraft_fast._server.shared_node import family, rendezvous
from pyraft_fast._server.shared_node.channel import frame
from pyraft_fast._server.shared_node.code_stamp import CodeStamp, stamp_code
from pyraft_fast._server.shared_node.dedicated import Interpreter, Launch, Request
from pyraft_fast._server.shared_node.links import LocalLink, OwnerLink
from pyraft_fast._server.shared_node.own_release import OwnRelease
from pyraft_fast._server.shared_node.owner import Owner
from pyraft_fast._server.shared_node.pinned_folder import pin_folder
from pyraft_fast._server.shared_node.program import NotImportable, describe_program
from pyraft_fast._server.shared_node.publisher import Publisher
from pyraft_fast._server.shared_node.remote import RemoteNode
from pyraft_fast._server.shared_node.succession import Succession
from pyraft_fast._storage.lock import (
    ELSEWHERE,
    LOCK_POLL_SECONDS,
    LOCK_SECONDS,
    lock_folder,
    record_holder,
)
from pyraft_fast._storage.names import calls_socket_name, socket_name
from pyraft_fast.errors import ConfigError, StartError
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines

BUSY_SECONDS_MAX: Final = 30.0  # how long a starting process waits for the owner's greeting
GOODBYE_SECONDS_MAX: Final = 30.0  # how long a process waits for a dedicated node to hang up
PAUSE_SECONDS: Final = 0.1  # before a takeover: the whole server may be about to stop
OUTDATED_SECONDS: Final = 3.0  # how long a process with old code leaves the lock to others
STARTS_MAX: Final = 3  # attempts in a takeover; the last owner's ports may still be closing
IN_USE_ADVICE: Final = (
    f"{ELSEWHERE}. To call it from another program, use pyraft_fast.client.Client"
)


class SharingHost(Host, Protocol):
    """The node as this module sees it."""

    @property
    def engine(self) -> Engine: ...

    @property
    def machines(self) -> Machines: ...

    @property
    def shutdown_flag(self) -> bool: ...

    @property
    def exit_status(self) -> int: ...

    def shutdown(self) -> None:
        """Begin to stop the node in this process."""

    def join(self, timeout: float | None = None) -> bool:
        """Wait until it has stopped."""


class Assignment(NamedTuple):
    """The arguments with which a dedicated process starts its node."""

    lock_fd: int
    on_listening: Callable[[], None]  # called once clients can find the owner
    is_takeover: bool
    succession: Succession  # decides when a process with a newer release replaces this one


class SharedNode:
    """One run of a shared node, from `enter` to `close`.

    `sender` sends the program's commands to the owner while this process is a client. In the
    methods, `is_takeover` says that a process of this server has run the node before.

    `serve` starts the node itself. `stop_serving` stops it, and calls its argument as soon as the
    node's own tasks and services have ended, since these may still need to call it. `has_started`
    is set when the node's start is over. `assignment` is given in a dedicated process.
    """

    def __init__(
        self,
        node: SharingHost,
        sender: ProgramSender,
        serve: Callable[[], None],
        stop_serving: Callable[[Callable[[], None]], None],
        has_started: threading.Event,
        assignment: Assignment | None,
    ) -> None:
        self._node = node
        self._engine = node.engine
        self._sender = sender
        self._serve, self._stop_serving = serve, stop_serving
        self._assignment = assignment
        self._request: Request | None = None  # for a dedicated process
        self._is_dedicated = node.engine.settings.dedicated
        self._code = stamp_code()
        self._release = OwnRelease()  # remembers whether an owner has met a newer release than ours
        self._server_pid = family.server_pid()
        # A dedicated process uses the folder that its worker has pinned.
        if assignment is None:
            pin_folder(node, node.engine.settings, self._server_pid)
        self._folder = node.engine.settings.folder
        self._inherited: list[object] = []  # the state from before a fork
        self._is_child = False  # we were forked from a process that had started the node
        self._has_started = has_started
        self.has_ended_for_all = False  # the owner has told us that no process may take over
        self._reset()
        forks.watch(self)

    def _reset(self) -> None:
        """Set the state of a process that is neither an owner nor a client."""
        self._thread: LoopThread | None = None  # runs the relay loop
        self._standby: threading.Thread | None = None
        self._is_ending = threading.Event()  # we are stopping, and change roles no more
        self._locks: dict[str, threading.Lock] = {}  # for `_role_lock`; `setdefault` is atomic
        self._lock_fd = -1
        self._listener: socket.socket | None = None  # the control socket, while we hold the lock
        self._owner: Owner | None = None
        self._remote: RemoteNode | None = None
        self._link: OwnerLink | None = None
        self._local: LocalLink | None = None
        # An owner's standby thread waits for this: True starts a handover, False ends the thread.
        self._is_outdated = Future(("outdated",))
        # If our code is outdated, we leave the lock to newer workers until this monotonic time.
        self._defers_until = 0.0

    @property
    def is_client(self) -> bool:
        """Whether this process lacks the folder's lock, and so cannot be the owner."""
        return self._lock_fd < 0

    @property
    def is_server_child(self) -> bool:
        """Whether this is neither the first process of its server, nor a dedicated one."""
        return self._assignment is None and os.getpid() != self._server_pid

    @property
    def _role_lock(self) -> threading.Lock:
        """The lock that is held during a takeover or a handover, or while a forked child connects.

        It is made on first use, because gunicorn's workers switch to gevent only after the fork. A
        lock from before that switch would block all their greenlets.
        """
        return self._locks.setdefault("role", threading.Lock())

    # Starting

    def enter(self, modules: Sequence[str]) -> bool:
        """Become the owner, who must then start the node, or a client. Returns True for the owner.

        `modules` names the program's modules that have made and started the node, for a dedicated
        process to import. Raises StartError if another program has the folder.
        """
        if self._is_dedicated and has_greenlets():
            raise ConfigError("a dedicated node needs real threads; remove that setting, or gevent")

        # A dedicated process has the lock already.
        if self._assignment is not None:
            self._lock_fd = self._assignment.lock_fd
            self._start_loop()
            self._become_owner(self._assignment.is_takeover)
            self._assignment.on_listening()
            return True

        if self._is_dedicated:
            self._request = Request(
                program=describe_program(self._node, self._engine.settings, modules),
                code=self._code,
                interpreter=Interpreter.current(),
                argv=sys.argv,
                folder=self._folder,
                nid=self._node.nid,
                server_pid=self._server_pid,
                sender_pid=os.getpid(),
            )

        startup.make_folder(self._folder)
        connection = self._lock_or_connect_at_start()
        self._start_loop()
        if connection is None:
            connection = self._launch_or_own(is_takeover=False)
        if not self.is_client:
            return True

        remote = self._become_client(connection)
        if self._is_dedicated and not family.must_start_quickly():
            self._wait_for_reload(remote)
        return False

    def _wait_for_reload(self, remote: RemoteNode) -> None:
        """Delay this worker's start while the dedicated process is being replaced.

        Web requests then wait in the server's queue, instead of failing here for lack of a node.
        """
        try:
            remote.wait_for_reload(lambda: self._node.shutdown_flag or not self.is_client)
        except BaseException:  # from a signal handler
            # After a failed `enter`, our caller calls only `close`, which would leave the standby
            # thread running.
            self.withdraw()
            raise

    def joins_running_server(self) -> bool:
        """Whether this is a client of a node that has been ready before, or has changed owners.

        The startup of such a worker's web application need not wait until the node is ready.
        """
        remote = self._remote
        if remote is None:
            return False
        remote.has_status.wait(rendezvous.GREETING_SECONDS)
        return remote.is_established

    def _start_loop(self) -> None:
        self._thread = LoopThread(f"pyraft-relay-{self._node.nid}")

    def _launch_or_own(self, is_takeover: bool) -> socket.socket | None:
        """With the lock in hand, start a dedicated process, or else become the owner.

        Returns the connection to that process. None means that we are the owner or, if
        `is_client`, that we were stopped during the launch. Raises StartError and
        ConfigError.
        """
        # `_request` is set only with `dedicated`. A new process imports the files that are on disk
        # now, so a takeover by an old worker would bring in a release that the server may not run.
        if self._request is not None and is_takeover and self._is_superseded():
            self._node.log_warn(
                "the node runs in a worker until the next reload, because a dedicated process "
                "would import another release than this worker has"
            )
        elif self._request is not None:
            try:
                return self._launch(self._request._replace(is_takeover=is_takeover))
            except NotImportable as error:
                self._node.log_warn(
                    f"the node runs in a worker, because a dedicated process cannot import it: "
                    f"{error}. Set the node up in a module, and name it or a function that makes "
                    'it with --dedicated-from MODULE:NAME (in code: dedicated_from="MODULE:NAME")'
                )
        self._become_owner(is_takeover)
        return None

    def _is_superseded(self) -> bool:
        """Whether an owner has reported a newer release than ours, or our files have changed."""
        return self._release.is_superseded or self._is_newer(stamp_code())

    def _lock_or_connect(self) -> socket.socket | None:
        """Connect to the owner, or lock the folder and return None.

        Raises StartError if neither is possible now, and TimeoutError if the owner is busy.
        """
        # A process that must not take the lock acts as if that had failed, and tries to connect.
        try:
            if self._is_child:
                raise StartError("no process has it")
            if time.monotonic() < self._defers_until:
                raise StartError("it is moving to a worker with newer code")
            self._lock_fd = lock_folder(self._folder, self._node.nid, 0.0, advice=IN_USE_ADVICE)
        except StartError:
            connection = rendezvous.connect(self._folder, self._node.nid, self._server_pid)
            if connection is None:
                raise
            return connection
        return None

    def _lock_or_connect_at_start(self) -> socket.socket | None:
        """Retry `_lock_or_connect` until it succeeds, and return its result. Raises StartError.

        The lock's holder may be about to listen or to exit, so it gets LOCK_SECONDS. That time
        starts anew while the owner is too busy to greet us, or is a dedicated process whose server
        has ended, but only within BUSY_SECONDS_MAX.
        """
        began = time.monotonic()
        until = began + LOCK_SECONDS
        while True:
            try:
                connection = self._lock_or_connect()
            except StartError as error:
                is_stopping = self._is_dedicated and isinstance(error, rendezvous.Orphaned)
                if is_stopping and time.monotonic() < began + BUSY_SECONDS_MAX:
                    until = time.monotonic() + LOCK_SECONDS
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

                # The owner is Flask's or Django's reloader, which must leave the node to us.
                rendezvous.dismiss(connection)
                until = time.monotonic() + LOCK_SECONDS
            time.sleep(LOCK_POLL_SECONDS)

    def _become_owner(self, is_takeover: bool) -> None:
        """Open both sockets, and serve clients. The caller holds the lock, and starts the node."""
        node, engine = self._node, self._engine

        # The engine closes its copy of the lock when it stops. We keep ours until the sockets are
        # removed, and the clients have been told whether they may take over.
        engine.borrow_lock(lambda: os.dup(self._lock_fd))
        try:
            for_calls = rendezvous.listen(self._folder, calls_socket_name(node.nid))
            engine.open_process_port(ProcessPort(for_calls, family.is_trusted))
            listener = self._listener = rendezvous.listen(self._folder, socket_name(node.nid))
        except OSError as error:
            # Without sockets, a worker can still use the node itself. A dedicated process would be
            # out of every worker's reach.
            if self._assignment is not None:
                raise StartError(f"cannot create a socket in {self._folder}: {error}") from None
            node.log_warn(
                f"cannot create a socket in {self._folder}, so only one worker can run: {error}"
            )
            return

        assignment = self._assignment
        self._is_outdated = Future(("outdated",))
        hand_over = partial(self._is_outdated.set, True)

        def serve() -> None:
            publisher = Publisher(engine, node.machines, node.store, asyncio.get_running_loop())
            self._owner = Owner(
                publisher,
                listener,
                self._server_pid,
                resign=node.shutdown,
                is_newer=self._is_newer,
                hand_over=hand_over,
                is_takeover=is_takeover,
                succession=None if assignment is None else assignment.succession,
            )

        self._run_in_loop(serve)
        if assignment is None:
            self._start_standby(self._hand_over, self._is_outdated)

    def _is_newer(self, code: CodeStamp) -> bool:
        return code.replaces(self._code)

    def _start_standby(self, function: Callable[..., None], *given: object) -> None:
        name = f"pyraft-standby-{self._node.nid}"
        self._standby = threading.Thread(target=function, args=given, name=name, daemon=True)
        self._standby.start()

    def _hand_over(self, is_outdated: Future) -> None:
        """In an owner's standby thread: wait for newer code, stop the node, and become a client."""

        def hold_calls() -> None:
            """Make this process's new calls wait for the next owner."""
            if self._local is not None:
                self._local.begin_leaving()
            self._run_in_loop(self._use_remote().use, None)

        if not is_outdated.get(None):
            return
        # Clients can connect before the node has started. Let that start finish before we undo it.
        self._has_started.wait()
        with self._role_lock:
            if self._is_ending.is_set():
                return
            self._node.log_info(f"process {os.getpid()} leaves the node to one with newer code")
            self._stop_serving(hold_calls)
            self._release_ownership(None)
            self._defers_until = time.monotonic() + OUTDATED_SECONDS
            self._become_client(None)

    def _release_ownership(self, ended: FinalExit | None) -> None:
        """Disconnect the clients and release the lock, after the node has stopped.

        Without `ended`, a client takes the node over.
        """
        if self._listener is not None:
            rendezvous.remove(self._folder, socket_name(self._node.nid))
        if self._engine.process_port is not None:
            rendezvous.remove(self._folder, calls_socket_name(self._node.nid))
            self._engine.close_process_port()
        if self._owner is not None:
            self._run_in_loop(self._owner.close, ended)
        # Our `Publisher` has listened to the feed, to send the machines' changes to the clients.
        self._node.machines.feed.detach()
        self._engine.borrow_lock(None)
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
        self._listener, self._owner, self._lock_fd = None, None, -1

    def _run_in_loop(self, function: Callable[..., object], *given: object) -> Any:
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

    def _launch(self, request: Request) -> socket.socket | None:
        """Pass the lock to a new process, and connect to it. Returns None if we stop before that.

        Raises NotImportable, StartError and ConfigError, and then still has the lock.
        """
        request.program.check_modules()

        # The new process checks its node against our `traits`: settings, handlers and so on. If the
        # files have changed since our import, they may rightly differ, so send none.
        if self._is_newer(stamp_code()):
            request = request._replace(program=request.program._replace(traits={}))

        # The new process inherits the control socket, and greets the other workers on it while it
        # imports the program.
        folder, nid = self._folder, self._node.nid
        try:
            listener = self._listener = rendezvous.listen(folder, socket_name(nid))
        except OSError as error:
            raise StartError(f"cannot create a socket in {folder}: {error}") from None

        fds = [self._lock_fd, listener.fileno()]
        with listener, contextlib.closing(Launch(request, fds)) as launch:
            try:
                connection = self._connect_to(launch)
            except BaseException:
                launch.stop()
                record_holder(self._lock_fd)  # puts our pid back into the lock file
                raise

        # The new process has its own copy of the lock. Ours would keep the folder locked after that
        # process has died.
        lock_fd = self._lock_fd
        self._listener = None
        self._lock_fd = -1
        os.close(lock_fd)
        return connection

    def _connect_to(self, launch: Launch) -> socket.socket | None:
        """Wait until a new process has started the node, and connect. Returns None if we stop."""
        if not launch.wait_for_report(lambda: self._node.shutdown_flag):
            self._is_ending.set()
            # If only a worker is stopping, the others still need the new process.
            if os.getpid() == self._server_pid:
                launch.stop()
            return None

        nid = self._node.nid
        with contextlib.suppress(TimeoutError):
            connection = rendezvous.connect(self._folder, nid, self._server_pid, BUSY_SECONDS_MAX)
            if connection is not None:
                return connection
        raise StartError(f"the new process of node {nid} does not answer")

    # As a client

    def _use_remote(self) -> RemoteNode:
        """Redirect the engine's calls to the `RemoteNode`, which is made on first use."""

        def make() -> RemoteNode:
            node = self._node
            connect = partial(rendezvous.connect_for_calls, self._folder, node.nid)
            return RemoteNode(node.store, node.machines, self._sender, connect)

        remote = self._remote = self._remote or self._run_in_loop(make)
        self._engine.calls.redirect(lambda: remote)
        return remote

    def _become_client(self, connection: socket.socket | None) -> RemoteNode:
        """Send calls to the owner from now on. Without a `connection`, look for one first."""
        # If our node has stopped, it has marked the feed as ended. Readers of `node.changes` still
        # need it, and our mirror of the owner's machines fills it from here on.
        self._node.machines.feed.reopen()
        remote = self._use_remote()
        self._start_standby(self._stand_by, remote, connection)
        return remote

    def _stand_by(self, remote: RemoteNode, connection: socket.socket | None) -> None:
        """In a client's standby thread: use one owner after another, until we take over or stop."""
        # Follow an open connection even if we are stopping. `_follow` then ends it properly, with
        # the goodbye that a dedicated owner expects.
        while connection is not None or not self._is_ending.is_set():
            if connection is not None:
                self._follow(remote, connection)
                connection = None
                self._is_ending.wait(PAUSE_SECONDS)
                continue

            try:
                connection = self._lock_or_connect()
            except (StartError, TimeoutError) as error:
                remote.connections.mark_not_ready(str(error))
                self._is_ending.wait(LOCK_POLL_SECONDS)
                continue

            # Without an error and without a connection, we have won the lock.
            if connection is None:
                with self._role_lock:
                    if not self._is_ending.is_set():
                        connection = self._take_over(remote)
                # We are the owner now, or are stopping. If we still have the lock, a handover or
                # `close` releases it.
                if connection is None:
                    return

    def _follow(self, remote: RemoteNode, connection: socket.socket) -> None:
        """Use this owner until the connection ends. If its node stays down, stop ours too."""

        def on_status(status: dict[str, Any]) -> None:
            remote.report(status)
            answer = self._release.answer(status, remote.connections.has_missed_node)
            if answer and self._link is not None:
                self._link.send(frame(answer))

        def on_admission(is_admitted: bool) -> None:
            remote.note_admission(is_admitted)
            self._release.note_admission(is_admitted)

        async def connect() -> OwnerLink:
            self._release.meet_owner()
            link = self._link = OwnerLink(remote.mirror, on_status, on_admission)
            loop = asyncio.get_running_loop()
            await loop.connect_accepted_socket(lambda: link, connection)
            request = [] if self._request is None else [json.dumps(self._request)]
            link.send(frame("hello", *self._code, *request))
            remote.use(link)
            if self._is_ending.is_set():
                self._disconnect()
            return link

        pid = peer_of(connection)[0]
        self._node.log_info(f"process {os.getpid()} works through the node in process {pid}")
        connection.setblocking(False)
        link = self._run_in_loop(connect)

        ended = link.closed.get()
        if link.is_outdated:
            self._defers_until = time.monotonic() + OUTDATED_SECONDS
        self._run_in_loop(remote.use, None)

        if ended is not None:
            self._is_ending.set()
            self.has_ended_for_all = True
            if ended.status:
                self._node.fail(ended.reason, ended.status)
            else:
                self._node.shutdown()

    def _take_over(self, remote: RemoteNode) -> socket.socket | None:
        """Start the node again. Returns the connection to it, if it is in a new process."""
        node = self._node
        if not self._is_dedicated:
            node.log_info(f"process {os.getpid()} takes over the node")
        elif is_running(self._server_pid):
            node.log_info(f"process {os.getpid()} starts the node again")
        else:
            # A dedicated process ends when its server is gone, so a new one would not last.
            node.log_warn(f"the node has ended with its server, process {self._server_pid}")
            node.shutdown()
            return None

        # `left` counts the attempts after this one. If the sockets are open already (`is_owner`), a
        # further attempt repeats only the node's start.
        is_owner = False
        for left in reversed(range(STARTS_MAX)):
            try:
                if not is_owner:
                    connection = self._launch_or_own(is_takeover=True)
                    if self.is_client:
                        return connection
                    is_owner = True
                self._serve()
                break
            except Exception as error:  # a late import fails if the package has been replaced
                if not left and not self._is_ending.is_set():
                    node.fail(str(error), 1)
                if not left or self._is_ending.wait(LOCK_SECONDS / STARTS_MAX):
                    return None

        # Reads that were waiting on the mirror go on with our own node.
        self._local = LocalLink(self._engine.calls)
        self._run_in_loop(remote.use, self._local, self._use_own_engine)
        return None

    def _use_own_engine(self) -> None:
        """Send new calls straight to our own engine, whose node is now ready."""
        # If a handover has begun meanwhile, calls must keep waiting for the next owner.
        if self._local is not None and not self._local.is_leaving:
            self._engine.calls.redirect(None)

    def _disconnect(self) -> None:
        """Leave the owner. A dedicated one hangs up itself, since it may have to save first."""
        link = self._link
        if link is None or link.transport is None:
            return
        if self._is_dedicated:
            link.send(frame("goodbye"))
            link.loop.call_later(GOODBYE_SECONDS_MAX, self._give_up_goodbye, link)
        else:
            link.transport.abort()

    def _give_up_goodbye(self, link: OwnerLink) -> None:
        """Drop the connection, unless the owner has reported a snapshot in progress meanwhile."""
        # `pop` makes each report count once, so an owner that hangs cannot keep us forever.
        if self._remote is not None and self._remote.status.pop("is_saving", False):
            link.loop.call_later(GOODBYE_SECONDS_MAX, self._give_up_goodbye, link)
        elif link.transport is not None:
            link.transport.abort()

    # Stopping

    def stop_takeover(self) -> None:
        """Allow no further takeover, and wait for one that has begun. Abort its loading of data."""
        self._is_ending.set()
        while not self._role_lock.acquire(timeout=PAUSE_SECONDS):
            if self._engine.status.is_starting:
                self._engine.stop()
        self._role_lock.release()

    def withdraw(self) -> None:
        """Stop being a client, and announce that the node stops if it runs here."""
        self.stop_takeover()
        if self._remote is not None:
            self._run_in_loop(self._remote.close)
            self._run_in_loop(self._disconnect)
        self._is_outdated.set(False)
        if self._standby is not None:
            wait_for_thread(self._standby)
        if self._owner is not None:
            self._run_in_loop(self._owner.leave)

    def close(self, ended: FinalExit | None) -> None:
        """Release everything, after the node has stopped."""
        self._is_outdated.set(False)
        self._release_ownership(ended)
        self._engine.calls.redirect(None)
        if self._thread is not None:
            self._thread.stop()
        self._reset()
        self._is_child = False  # so that `forked` ignores this run from now on

    # Forks

    def forked(self) -> None:
        """In a forked child: let go of the parent's lock and sockets."""
        # Without a relay loop, the parent's run has not begun or is over. The exception is a parent
        # that is a forked child itself, and starts its loop only at its first call.
        if self._thread is None and not self._is_child:
            return

        # Our copies would keep the folder locked and the connections open after the parent's death.
        fds = self._socket_descriptors()
        self._engine.close_process_port()
        forks.release(fds)
        if self._lock_fd >= 0:
            os.close(self._lock_fd)

        if self._thread is not None:
            self._thread.loop.set_exception_handler(lambda *_: None)  # its tasks never finish

        # The parent's loop and transports must never be finalized here, so keep references to them.
        self._inherited.append(dict(vars(self)))
        self._reset()
        self._is_child = True
        self._engine.calls.redirect(self._join_as_child)

    def _socket_descriptors(self) -> list[int]:
        """List the open control sockets, and a client's connections for calls."""
        fds = []
        if self._link is not None:
            fds.append(self._link.fd)
        if self._owner is not None:
            fds += [client.fd for client in self._owner.clients]
        if self._listener is not None:
            fds.append(self._listener.fileno())
        if self._remote is not None:
            fds += self._remote.connections.descriptors()
        return [fd for fd in fds if fd >= 0]

    def _join_as_child(self) -> RemoteEngine | None:
        """Make a forked child a client. The engine calls this at the child's first call."""
        with self._role_lock:
            if self._remote is None and not self._is_ending.is_set():
                self._start_loop()
                self._become_client(None).has_status.wait(rendezvous.GREETING_SECONDS)
        return self._remote
