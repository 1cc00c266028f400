"""Starts and stops a node in this process.

`start` acquires the folder, lock and ports in the caller's thread, so errors are raised there.
`stop` releases them even if something hangs, and exceeds its time limit only for a last snapshot.
Each start makes a new `NodeService`, but the engine and its parts last as long as the node.
"""

import contextlib
import os
import socket
import threading
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.commands import restrict
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.os_threads import wait_for_event
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._security.files import check_files
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.digests.marker import refuse_diverged
from pyraft_fast._server.host import Host
from pyraft_fast._server.link import child
from pyraft_fast._server.link.link import Spawn
from pyraft_fast._server.process import forks, startup
from pyraft_fast._server.process.engine_calls import EngineCalls
from pyraft_fast._server.process.engine_requests import OperatorRequests
from pyraft_fast._server.process.engine_status import EngineStatus, ProgramMachines
from pyraft_fast._server.process.protected_mode import check_closed
from pyraft_fast._server.process.restore import finish_adjusting, restored
from pyraft_fast._server.process.service import NodeService, ProcessPort
from pyraft_fast._server.process.serving_thread import ServingThread
from pyraft_fast._server.process.unix_socket import remove_if_unused
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast.errors import RaftException, StartError
from pyraft_fast.future import Future

logger = get_logger(__name__)

STOP_SECONDS: Final = 5.0
CHILD_STOP_SHARE: Final = 0.75  # of the stop timeout, for handing over leadership
SpawnMaker = Callable[[Settings, socket.socket, int], Spawn]


class Engine:
    """Holds a node's folder and ports from its start to its stop. Safe to use from any thread.

    Tests pass `spawn(settings, peer_listener, lock_fd)` to replace the consensus process.
    """

    # False in the tool that replays a log, which must neither lock a folder nor share its node.
    uses_folder = True

    # A test cluster has parts that run in simulated time.
    thread_class = ServingThread
    calls_class = EngineCalls
    requests_class = OperatorRequests

    def __init__(self, host: Host, settings: Settings, spawn: SpawnMaker = child.spawner) -> None:
        self._host = host
        self.thread = self.thread_class(host, settings)
        self.calls = self.calls_class(host, self.thread)
        self.status = EngineStatus(host, self.thread, self.calls)
        self.requests = self.requests_class(self.calls)
        self.configure(settings)

        self._spawn = spawn
        self._lock = threading.Lock()  # keeps `start` and the cleanup in `stop` apart
        self._is_started = False
        self._on_event: Callable[[], None] | None = None
        self._callbacks = Callbacks(host)
        self._listeners: list[socket.socket] = []
        self._lock_fd = -1
        self._borrowed_lock: Callable[[], int] | None = None
        self.process_port: ProcessPort | None = None

    # Before a start

    def configure(self, settings: Settings) -> None:
        users_of(self._host.store).require_password(settings.password)  # before any port opens
        self.settings = settings
        self.thread.configure(settings)
        self.port = settings.port
        self.where = Address(settings.bind_host, settings.port)  # an IP while it runs

    def report_events_to(self, on_event: Callable[[], None]) -> None:
        """Call `on_event` whenever the node's role may have changed."""
        self._on_event = on_event

    def borrow_lock(self, duplicate: Callable[[], int] | None) -> None:
        """Get the folder's lock from `duplicate`, whose owner holds it. None undoes that."""
        self._borrowed_lock = duplicate

    def open_process_port(self, port: ProcessPort) -> None:
        """Also serve a web server's other workers, at each start until `close_process_port`."""
        self.process_port = port

    def close_process_port(self) -> None:
        """Close the socket that `open_process_port` was given, if any."""
        if self.process_port is not None:
            self.process_port.listener.close()
            self.process_port = None

    # Starting and stopping

    def start(self) -> None:
        """Start the node; returns when it serves clients on its port.

        Raises StartError when the folder or a port cannot be had, or when recovery fails.
        """
        with self._lock:
            if self._is_started:
                return
            try:
                self._acquire_resources()
                self._start_thread()
            except BaseException as error:
                self._undo_start()
                if isinstance(error, (OSError, RuntimeError)):  # no descriptor, no thread left
                    raise StartError(f"node {self.settings.nid} cannot start: {error}") from error
                raise

        service = self.thread.service
        try:
            if service is not None:
                service.state.started.get()
                tcp = None if self.settings.is_unix_only else str(self.where)
                places = " and ".join(filter(None, (tcp, self.settings.unix_socket)))
                self._host.log_info(f"serves clients at {places}")
        except RaftException as error:
            self.stop(0.5)
            raise StartError(str(error)) from None

    def take_lock(self) -> int:
        """Make and lock the folder, and return a descriptor to close. Raises StartError."""
        settings = self.settings
        startup.make_folder(settings.folder)
        return (
            self._borrowed_lock()
            if self._borrowed_lock
            else lock_folder(settings.folder, settings.nid)
        )

    def _acquire_resources(self) -> None:
        """Lock and prepare the folder, and bind the ports. `_undo_start` cleans up on failure."""
        settings, users = self.settings, users_of(self._host.store)
        restrict(users, settings, Catalogue(self._host.worker_map[0].table))  # loads ACL users
        for line in check_closed(settings, users.lets_in):
            self._host.log_warn(line)
        self._lock_fd = self.take_lock()
        startup.clean_folder(settings.folder, settings.nid)

        # Pick up a backup that `pyraft-fast restore` has left, and adjust its machines' counters
        # and timers, for which that tool may have lacked the classes.
        settings.load = settings.load or restored(settings.folder, settings.nid)
        machines: ProgramMachines | None = getattr(self._host, "machines", None)
        versions = MachineVersions() if machines is None else machines.versions
        finish_adjusting(settings.folder, settings.nid, versions.kinds_of, settings.drill)
        refuse_diverged(settings.folder, settings.nid)  # if it stopped because its data differed
        for line in check_files(settings) + startup.config_warnings(settings):
            self._host.log_warn(line)

        # The generator adds each socket as it opens, so that none leaks if a later one fails.
        self._listeners.extend(startup.listen_for_node(settings))
        if not settings.is_unix_only:
            self.where = Address(*self._listeners[0].getsockname()[:2])
            self.port = self.where.port

    def _start_thread(self) -> None:
        loop = self.thread.open_loop()
        client_listener, peer_listener, *others = self._listeners
        forks.watch(self)

        self._callbacks = Callbacks(self._host, self._on_event)
        spawn = self._spawn(self.settings, peer_listener, self._lock_fd)
        service = NodeService(self._host, self.settings, self._callbacks, loop, spawn)
        service.stopped.add_serving_callback(lambda _: loop.call_soon(loop.stop))
        self.thread.attach(service)
        self.settings.report_changes_to(self._settings_changed)
        self._callbacks.start()

        # A failed start closes our listeners. The original of this one must last for another try.
        process_port = self.process_port
        if process_port is not None:
            process_port = process_port._replace(listener=process_port.listener.dup())
            self._listeners.append(process_port.listener)

        loop.call_soon(service.start, client_listener, others, process_port)
        self._is_started = True
        self.thread.start(service, on_end=self.calls.refuse_queued)

    def _undo_start(self) -> None:
        self._callbacks.stop(0)
        self._is_started = False
        self._release_resources()
        self._remove_unix_socket()
        self.thread.abandon()

    def _settings_changed(self) -> None:
        """Apply changed settings. Called from any thread."""
        if self.thread.in_loop() and self.thread.service is not None:
            self.thread.service.apply_settings()
        else:
            self.calls.in_loop_soon(Future(("config",)), NodeService.apply_settings)

    def shutdown_asked(self) -> None:
        """If a machine's write has asked for the shutdown, report it to the others as a crash.

        The other nodes then treat that write as a suspect, and try it in a fork first. Otherwise a
        machine's timer that calls `shutdown` would run on each new leader, and stop them all.
        """
        if self.thread.service is not None and self.thread.in_loop():
            self.thread.service.supervisor.shutdown_asked()

    def stop_with_all(self) -> None:
        """Make `stop` wait for the other nodes' last writes, because they are stopping, too."""
        if self.thread.service is not None:
            self.thread.service.stop_with_all()

    def stop(self, timeout: float = STOP_SECONDS) -> None:
        """Shut down cleanly, within about `timeout` seconds plus the time for a last snapshot.

        In the serving thread or in a direct read, it only starts the shutdown, since the loop
        cannot end before the caller returns.
        """
        loop, service = self.thread.loop, self.thread.service
        if not self._is_started or loop is None or service is None:
            return
        with contextlib.suppress(RuntimeError):  # the loop is closed already
            loop.call_soon_threadsafe(service.stop, timeout * CHILD_STOP_SHARE)
        if self.thread.in_loop() or self.thread.in_direct_read():
            return

        # The last snapshot may take longer than `timeout`, and is waited for all the same.
        while not wait_for_event(self.thread.ended, timeout) and service.writes_last_snapshot:
            pass

        with self._lock:
            # Another thread may have finished this stop, and even started the node again.
            if not self._is_started or self.thread.service is not service:
                return
            if not self.thread.ended.is_set():
                logger.error("the serving thread did not stop within %s s", timeout)
            self._release_resources()
            self._remove_unix_socket()
            self._is_started = False
        self._callbacks.notify("on_shutdown")
        self._callbacks.stop(timeout)

    def join(self, timeout: float | None = None) -> bool:
        """Wait until the loop has ended. Returns False after `timeout` seconds."""
        return self.thread.ended.wait(timeout)

    def _release_resources(self) -> None:
        for listener in self._listeners:
            listener.close()
        self._listeners = []
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
            self._lock_fd = -1

    def _remove_unix_socket(self) -> None:
        if self.settings.unix_socket:
            remove_if_unused(self.settings.unix_socket)

    def forked(self) -> None:
        """In a forked child: release the copies of the node's descriptors."""
        self._release_resources()
        self.thread.forked()
