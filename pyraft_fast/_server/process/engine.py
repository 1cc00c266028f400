"""Runs a node's serving loop in a thread, and gives other threads safe access to it.

`start` acquires the folder, lock and ports in the caller's thread, so errors are raised there.
`stop` releases them even if something hangs, and exceeds its time limit only for a last snapshot.
In between, commands from other threads are queued to the loop, and futures carry the answers back.

The workers of a web server share one node. In a worker that does not run it, `remote` is set, and
calls are forwarded to the process that does. Methods whose names end in `_here` never forward.

Two shortcuts avoid waking the loop. A *direct read* runs in its caller's thread, under locks that
keep the loop from the data (`clients.direct`). And while writes come one at a time, the idle
proposer *delegates*: it lets the next caller's thread send its write to consensus.

If a thread would deadlock by waiting for a future, we store its id in that future's
`resolver_thread_id`, which forbids the wait.

A *read level* says how fresh a read's data must be. It has nothing to do with the agreement's
level.

The way of a call
-----------------
A `Call` holds a command's words, target and future, and `finish` answers it. `submit_here` chooses
one of three ways:

    from inside a command   `_submit_inside` runs or refuses it at once
    a delegated write       `service.send_direct` proposes it from this thread, or returns False
    anything else           `_enqueue`, and then `_dispatch_calls` in the serving thread

`submit_read` first tries `direct.run`, which returns None if the read needs the serving thread
after all. `direct.thread` is the id of the thread that is in a direct read, or 0.
`service.handling` says that the serving thread is inside a command, and `store.tracker.handler`
names the write handler that is running. An *admin command*, such as CONFIG, is neither a read nor a
write, and runs only on the node that receives it.

Each `start` makes a new `NodeService`, which stays in `_service` after the stop. `_loop` is None
before the first start, and in a forked child, which must not use the service that it has inherited.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import ssl
import threading
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Protocol, cast

from pyraft_fast._base.limits import CALLS_MAX
from pyraft_fast._calling.node_connections import NodeConnections
from pyraft_fast._calling.program import too_many_calls
from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.commands import restrict
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._commands.gate import Caller
from pyraft_fast._commands.machine_call import copy_command
from pyraft_fast._commands.state.copies import handed_out
from pyraft_fast._commands.state.handler_warnings import (
    INNER_WRITE,
    MACHINES_INNER_WRITE,
    REPEATING_NUMBERS,
)
from pyraft_fast._commands.state.rng import SeededRandom, independent_random
from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._commands.words import Words
from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.loop import new_loop
from pyraft_fast._ipc.os_threads import run_greenlets, start_thread, wait_for_event
from pyraft_fast._ipc.system import OS
from pyraft_fast._native._keyspace import MACHINE_ADVICE
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._security.files import check_files
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.clients.calls import Call
from pyraft_fast._server.cluster.roles import NO_ROLE
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.digests.marker import refuse_diverged
from pyraft_fast._server.dispatch.bound_command import UNLIMITED, BoundCommand
from pyraft_fast._server.host import Host
from pyraft_fast._server.link import child
from pyraft_fast._server.link.link import Spawn
from pyraft_fast._server.link.members import NOBODY, Members
from pyraft_fast._server.process import forks, node_status, startup, usage
from pyraft_fast._server.process.protected_mode import exposure
from pyraft_fast._server.process.restore import finish_adjusting, restored
from pyraft_fast._server.process.service import NodeService, WorkerPort
from pyraft_fast._server.process.shutdown import needs_last_snapshot
from pyraft_fast._server.serving_loop import ServingLoop
from pyraft_fast._server.snapshots.backups import STUCK_SECONDS_MAX
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast.errors import CommandError, RaftException, StartError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.read_level import ReadLevel, parse_level

logger = get_logger(__name__)

STOP_SECONDS: Final = 5.0
SETTLE_SECONDS_MAX: Final = 10.0  # after a start, for members to report their commands
INFO_SECONDS_MAX: Final = 1.0  # that another thread waits for the loop to gather INFO
# The caller that the gate sees when a handler sends a command.
HANDLER: Final = Caller(is_nested=True)
CALLS_PER_TURN: Final = 1024  # in-process commands dispatched before sockets are polled again
SpawnMaker = Callable[[Settings, socket.socket, int], Spawn]
CHILD_STOP_SHARE: Final = 0.75  # of the stop timeout, for handing over leadership
NOT_RUNNING: Final = "the node is not running; the command was not executed"
NOT_STARTED: Final = (
    f"{NOT_RUNNING}. If another program runs the node, such as a web server, call it through "
    "pyraft_fast.client.Client"
)


class RemoteEngine(Protocol):
    """The node in another process of this server; see `relay`. Its methods are the engine's."""

    status: dict[str, Any]  # some of its INFO fields
    connections: NodeConnections

    def submit(self, words: Words, target: int, blocks: bool) -> Future: ...
    def catch_up(self) -> Future: ...
    def read(self, name: str, function: Callable[[], object]) -> PendingRead: ...
    def cluster(self) -> int: ...


class ProgramMachines(Protocol):
    """The part of `node.machines` that is used here. The server may not import its class."""

    @property
    def versions(self) -> MachineVersions: ...
    def preview(self, name: str, part: str, offset: int, key: str | None) -> object: ...


class MachineHost(Protocol):
    """A host that has machines, as every `RaftNode` does."""

    machines: ProgramMachines


class Engine:
    """Starts and stops a node, and runs in-process commands. Safe to use from any thread.

    Tests pass `spawn(settings, peer_listener, lock_fd)` to replace the consensus process.
    """

    # False in the tool that replays a log, which must neither lock a folder nor share its node.
    uses_folder = True

    def __init__(self, host: Host, settings: Settings, spawn: SpawnMaker = child.spawner) -> None:
        self._host = host
        self.configure(settings)
        # `_server.relay` sets the next four, when the workers of a web server share the node.
        self.remote: Callable[[], RemoteEngine | None] | None = None  # set while calls go elsewhere
        self.lock: Callable[[], int] | None = None  # set if the folder is already locked for us
        self.worker_port: WorkerPort | None = None  # set if other workers may call
        self.reloading = ""  # set while the web server reloads: why the readiness probe fails

        self._spawn = spawn
        self._lock = threading.Lock()  # keeps `start` and the cleanup in `stop` apart
        self._is_started = False
        self._ident = 0  # of the serving thread, while it runs
        self._loop: asyncio.AbstractEventLoop | None = None
        self.on_event: Callable[[], None] | None = None  # called when the role may have changed
        self._callbacks = Callbacks(host)
        self._service: NodeService | None = None
        # The last service that has caught up and built its machines' indexes. `catch_up` waits for
        # indexes only until this is the running service, and so only once for each start.
        self._indexed: NodeService | None = None
        self._listeners: list[socket.socket] = []
        self._lock_fd = -1
        self._calls: deque[Call] = deque()
        self._calls_queued = False  # `_dispatch_calls` is scheduled
        self._ended = threading.Event()
        self._ended.set()

    def configure(self, settings: Settings) -> None:
        """Use these settings from the next start on."""
        self._host.store.databases.users.ask_for(settings.password)  # before any port opens
        self.settings = settings
        self.port = settings.port
        self.where = Address(settings.bind_host, settings.port)  # an IP while it runs

    def elsewhere(self) -> RemoteEngine | None:
        """Return the node in another process that gets our calls, or None if they run here."""
        remote = self.remote
        # `remote` is also set while our own node starts after a takeover, or stops for a handover.
        # Calls from that node's handlers must stay here even then.
        return None if remote is None or self.in_loop() else remote()

    def _reported(self) -> dict[str, Any] | None:
        """The node's INFO fields, if it is in another process."""
        # A node that runs here reports its own state, even while `remote` holds calls back. In a
        # forked child, `running` is merely inherited, so test `_loop` too.
        remote = None if self._loop is not None and self.running else self.elsewhere()
        return None if remote is None else remote.status

    # Status

    @property
    def role(self) -> str:
        """leader, follower, candidate, learner, joining or removed."""
        if (info := self._reported()) is not None:
            return str(info.get("role", NO_ROLE.role))
        service = self._service
        return service.shard.role.role if service is not None else NO_ROLE.role

    @property
    def leader(self) -> str:
        """The leader's id, or "" if none is known."""
        if (info := self._reported()) is not None:
            return str(info.get("leader_nid", ""))
        service = self._service
        return service.shard.role.leader_nid if service is not None else ""

    @property
    def term(self) -> int:
        """The current term, as consensus last said."""
        if (info := self._reported()) is not None:
            return int(info.get("term", 0))
        service = self._service
        return service.shard.role.term if service is not None else 0

    @property
    def applied_index(self) -> int:
        """Index of the last applied log entry."""
        if (info := self._reported()) is not None:
            return int(info.get("index", 0))
        service = self._service
        return service.shard.log.applier.index if service is not None else 0

    @property
    def snapshot_index(self) -> int:
        """Index of the newest snapshot (0: none)."""
        if (info := self._reported()) is not None:
            return int(info.get("snapshot_index", 0))
        service = self._service
        return service.saving.index if service is not None else 0

    @property
    def members(self) -> Members:
        """The membership as of the last entry applied in this process, even if `remote` is set."""
        service = self._service
        return service.shard.log.applier.members if service is not None else NOBODY

    def cluster(self) -> int:
        """The id of the cluster whose changes `node.changes` reports, or 0 if not known yet."""
        remote = self.elsewhere()
        return self.members.cluster if remote is None else remote.cluster()

    @property
    def random(self) -> SeededRandom:
        """A random source that gives a handler the same numbers on every node.

        Other threads get a separate one, so that they cannot disturb a handler's sequence.
        """
        service = self._service
        if service is None or not self.in_loop():
            return independent_random(OS.new_seed())
        store = self._host.store
        # At old agreement levels the cluster has no seed, so warn the running handler that its
        # numbers may repeat. Do not warn during a replay, since the level may have risen later.
        if not store.databases.seed and store.tracker.handler and service.availability.is_current:
            store.databases.warnings.warn(store.tracker.handler, REPEATING_NUMBERS)
        return service.shard.log.applier.rng

    @property
    def started_ms(self) -> int:
        """The time of this start, in epoch milliseconds."""
        service = self._service
        return service.shard.started_ms if service is not None else 0

    @property
    def running(self) -> bool:
        """Whether the serving thread is running."""
        return not self._ended.is_set()

    @property
    def hung(self) -> str:
        """Describe the write in which the serving thread is stuck, or return ""."""
        return (
            "" if self._service is None else self._service.shard.machines.watchdog.write_watch.hung
        )

    def info(self) -> dict[str, Any]:
        """The fields for INFO; see `_commands.admin.info`."""
        if (reported := self._reported()) is not None:
            return {**node_status.gather(self._host, self.settings, None), **reported}
        return node_status.gather(self._host, self.settings, self._service)

    def fetch_info(self) -> dict[str, Any]:
        """`info` for any thread. The serving loop gathers it, since that walks the loop's data."""
        if not self._ident or self.in_loop() or self.in_direct_read():
            return self.info()
        fields: dict[str, Any] = {}
        is_gathered = threading.Event()

        def gather() -> None:
            fields.update(self.info())
            is_gathered.set()

        self.soon(gather)
        if wait_for_event(is_gathered, INFO_SECONDS_MAX):
            return fields
        return self.info()  # the loop is stuck in a command, or waits for the caller's `data_lock`

    def cluster_info(self) -> dict[str, Any]:
        """The few fields of `info` that say who leads, and who the members are."""
        if (reported := self._reported()) is not None:
            return reported
        return node_status.gather_cluster(self._service)

    @property
    def has_run(self) -> bool:
        """Whether the node has ever been started in this process."""
        return self._service is not None

    @property
    def has_been_ready(self) -> bool:
        """Whether `catch_up` has ever succeeded in this process."""
        return self._indexed is not None

    def observe(self) -> Future:
        """Gather the figures for monitoring, on the serving loop."""
        future = Future(("observe",))
        gather = partial(usage.gather, self._host, self.settings)
        return self._in_loop_soon(future, lambda service: future.set(gather(service)))

    def preview(self, machine: str, part: str, offset: int, key: str | None) -> Future:
        """Read some of a machine's state; see `machines._preview`."""
        host = cast(MachineHost, self._host)
        return self.read_here("state", partial(host.machines.preview, machine, part, offset, key))

    def may_view(self, name: str, password: str) -> bool:
        """Whether this user may see the node's status."""
        return self.knows_users and self._host.store.databases.users.may_view(name, password)

    @property
    def is_starting(self) -> bool:
        """Whether `start` is waiting for the node to load its data."""
        service = self._service
        return service is not None and not service.state.started.done()

    @property
    def knows_users(self) -> bool:
        """Whether the node knows enough of the users to say who may see its status.

        Users are replicated, so a node that is behind may still have a revoked password. Until it
        has caught up, we go by its saved copy of the users, if that is good enough for INFO.
        """
        service = self._service
        if service is None or not service.state.started.done():
            return False
        return service.availability.is_current or (
            service.startup_access.has_copy and service.startup_access.allows(["info"])
        )

    def tls_context(self) -> ssl.SSLContext | None:
        """The context for a new TLS client, or None without `--tls-port`. Raises TryAgain."""
        if not self.settings.tls_port:
            return None
        ports = None if self._service is None else self._service.ports
        if ports is None:
            raise TryAgain("the node is not running in this process, so it has no certificate")
        return ports.tls_context()

    def reset_stats(self) -> None:
        """Zero the counters."""
        if self._service is not None:
            self._service.front.stats.reset()
            self._service.shard.reset_stats()
            self._host.store.changes.evicted = self._host.store.databases.expired_keys = 0

    def in_loop(self) -> bool:
        """Whether the caller runs in the serving thread, and so must not block."""
        return self._ident == threading.get_ident()

    def in_direct_read(self) -> bool:
        """Whether this thread of the program is inside a read. The serving thread waits for it."""
        direct = None if self._service is None or self._loop is None else self._service.direct
        return direct is not None and direct.thread == threading.get_ident()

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

        service = self._service
        try:
            if service is not None:
                service.state.started.get()
                self._host.log_info(f"serves clients at {self.where}")
        except RaftException as error:
            self.stop(0.5)
            raise StartError(str(error)) from None

    def take_lock(self) -> int:
        """Make and lock the folder, and return a descriptor to close. Raises StartError."""
        settings = self.settings
        startup.make_folder(settings.folder)
        return self.lock() if self.lock else lock_folder(settings.folder, settings.nid)

    def _acquire_resources(self) -> None:
        """Lock and prepare the folder, and bind the ports. `_undo_start` cleans up on failure."""
        settings, users = self.settings, self._host.store.databases.users
        restrict(users, settings, Catalogue(self._host.worker_map[0].table))  # loads ACL users
        self._lock_fd = self.take_lock()
        startup.clean_folder(settings.folder, settings.nid)

        # Pick up a backup that `pyraft-fast restore` has left, and adjust its machines' counters
        # and timers, for which that tool may have lacked the classes.
        settings.load = settings.load or restored(settings.folder, settings.nid)
        machines: ProgramMachines | None = getattr(self._host, "machines", None)
        versions = MachineVersions() if machines is None else machines.versions
        finish_adjusting(settings.folder, settings.nid, versions.kinds_of)
        refuse_diverged(settings.folder, settings.nid)  # if it stopped because its data differed
        for line in check_files(settings) + startup.config_warnings(settings):
            self._host.log_warn(line)

        # The generator adds each socket as it opens, so that none leaks if a later one fails.
        self._listeners.extend(startup.listen_for_node(settings))
        self.where = Address(*self._listeners[0].getsockname()[:2])
        self.port = self.where.port
        for line in exposure(settings, users.lets_in):
            self._host.log_warn(line)

    def _start_thread(self) -> None:
        bare_loop = new_loop()
        loop: Any = ServingLoop(bare_loop)  # tells our callbacks from the program's
        client_listener, peer_listener, *others = self._listeners
        self._loop = loop
        forks.watch(self)

        self._callbacks = Callbacks(self._host, self.on_event)
        self._service = NodeService(
            self._host,
            self.settings,
            self._callbacks,
            loop,
            self._spawn(self.settings, peer_listener, self._lock_fd),
        )
        self.settings.on_change = self._settings_changed
        self._service.stopped.add_serving_callback(lambda _: loop.call_soon(loop.stop))
        self._ended.clear()
        self._callbacks.start()

        # We close our listeners after a stop or a failed start. The relay keeps the original of
        # this one, since it may try the start again.
        if self.worker_port is not None:
            self._listeners.append(self.worker_port.listener.dup())
            self._service.worker_port = self.worker_port._replace(listener=self._listeners[-1])

        loop.call_soon(self._service.start, client_listener, others)
        self._is_started = True
        name = f"pyraft-serving-{self.settings.nid}"
        start_thread(partial(self._run, bare_loop, self._service), name)

    def _undo_start(self) -> None:
        """Release whatever a failed start has acquired."""
        self._callbacks.stop(0)
        self._is_started = False
        self._ended.set()
        self._release_resources()
        if self._loop is not None:
            self._loop.close()

    def _run(self, loop: asyncio.AbstractEventLoop, service: NodeService) -> None:
        """The body of the serving thread. After an error, the loop runs on for the shutdown."""
        # A write to a closed socket must not kill a program that has restored SIGPIPE's default.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGPIPE})
        asyncio.set_event_loop(loop)
        run_greenlets(loop)  # under gevent, lets this thread's greenlets run now and then
        self._ident = threading.get_ident()
        # From now on only this thread may change the data, and not from the program's own
        # callbacks.
        self._host.store.tracker.reserve(service.is_in_programs_callback)

        try:
            service.shard.machines.watchdog.start()
            while not service.stopped.done():
                try:
                    loop.run_forever()
                except BaseException as error:  # sys.exit() in a callback that ran in this thread
                    logger.exception("the serving thread of node %s failed", self.settings.nid)
                    service.crash(error)
            loop.run_until_complete(asyncio.sleep(0))  # transports finish closing
            loop.run_until_complete(loop.shutdown_default_executor())
        finally:
            service.shard.machines.watchdog.stop()
            asyncio.set_event_loop(None)
            loop.close()
            self._host.store.tracker.reserve(None)
            self._ident = 0
            self._ended.set()
            self._refuse_calls()  # from now on `submit` sees `_ended` and refuses calls itself

    def shutdown_asked(self) -> None:
        """If a machine's write has asked for the shutdown, report it to the others as a crash.

        The other nodes then treat that write as a suspect, and try it in a fork first. Otherwise a
        machine's timer that calls `shutdown` would run on each new leader, and stop them all.
        """
        if self._service is not None and self.in_loop():
            self._service.shard.machines.supervisor.shutdown_asked()

    def stop_with_all(self) -> None:
        """Make `stop` wait for the other nodes' last writes, because they are stopping, too."""
        if self._service is not None:
            self._service.is_cluster_stopping = True

    def stop(self, timeout: float = STOP_SECONDS) -> None:
        """Shut down cleanly, within about `timeout` seconds plus the time for a last snapshot.

        In the serving thread or in a direct read, it only starts the shutdown, since the loop
        cannot end before the caller returns.
        """
        loop, service = self._loop, self._service
        if not self._is_started or loop is None or service is None:
            return
        with contextlib.suppress(RuntimeError):  # the loop is closed already
            loop.call_soon_threadsafe(service.stop, timeout * CHILD_STOP_SHARE)
        if self.in_loop() or self.in_direct_read():
            return

        # The last snapshot may take longer than `timeout`, and is waited for all the same.
        while not wait_for_event(self._ended, timeout) and service.writes_last_snapshot:
            pass

        with self._lock:
            # Another thread may have finished this stop, and even started the node again.
            if not self._is_started or self._service is not service:
                return
            if not self._ended.is_set():
                logger.error("the serving thread did not stop within %s s", timeout)
            self._release_resources()
            self._is_started = False
        self._callbacks.notify("on_shutdown")
        self._callbacks.stop(timeout)

    def join(self, timeout: float | None = None) -> bool:
        """Wait until the loop has ended. Returns False after `timeout` seconds."""
        return self._ended.wait(timeout)

    def _release_resources(self) -> None:
        for listener in self._listeners:
            listener.close()
        self._listeners = []
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
            self._lock_fd = -1

    def forked(self) -> None:
        """In a forked child: release the copies of the node's descriptors."""
        self._loop = None
        self._host.store.tracker.reserve(None)
        # Only the forking thread lives on. Unless that is the serving thread, forget the latter's
        # id, which a new thread may get.
        if not self.in_loop():
            self._ident = 0
        self._release_resources()
        if self._service is not None:
            self._service.front.release_sockets()
            self._service.shard.machines.supervisor.forked()
            if not self.in_direct_read():
                self._service.direct.thread = 0  # another thread's read does not go on in the child

    # Commands of this process

    def submit(self, words: Words, target: int = 0, blocks: bool = False) -> Future:
        """Run a command. The future gets its reply or its error.

        Both the words and the reply are copied. Handlers of reads and writes cannot submit writes.
        With `blocks`, the calling thread is about to wait for the reply.
        """
        is_list = isinstance(words, list)  # the other tests are slow
        if not is_list and (not isinstance(words, Iterable) or isinstance(words, (str, bytes))):
            future = Future(words, target)
            future.set(CommandError(f"a command is a list of words, not {words!r:.200}"))
            return future
        if self.remote is not None and (remote := self.elsewhere()) is not None:
            return remote.submit(words, target, blocks)
        return self.submit_here(words, target)

    def in_handler(self) -> bool:
        """Whether this thread is running a command."""
        service = self._service
        return bool(service and (service.handling if self.in_loop() else self.in_direct_read()))

    def submit_read(self, words: Words, level: ReadLevel | None, may_wait: bool) -> Future:
        """Run a machine's read at `level`, or at the node's. If it can, it runs in this thread.

        `may_wait` says that the read may block until the data change.
        """
        service = self._service
        direct = None if service is None or self._loop is None else service.direct
        # A read does not overtake calls that the serving thread has yet to see.
        if direct is not None and not self._calls and not self.in_loop():
            answer = direct.run(words, level)
            if answer is not None:
                return answer

        if level is None:
            return self.submit(words)
        # Here, `direct` only shows that this process has started a service of its own.
        if direct is not None and not may_wait and self.elsewhere() is None:
            return self.submit_here(words, 0, level)

        # Blocking reads and calls to another process always use the node's read level. If that is
        # weaker than the one asked for, we have to catch up first.
        if parse_level(self.settings.reads).covers(level):
            return self.submit(words)
        return self._submit_caught_up(words)

    def _submit_caught_up(self, words: Words) -> Future:
        """Catch up first and then submit a read, which makes it linearizable at any read level."""
        future, caught_up = Future(words), self.catch_up()
        future.resolver_thread_id = caught_up.resolver_thread_id

        def submit(done: Future) -> None:
            source = done if isinstance(done.value, BaseException) else self.submit(words)
            future.follow(source, lambda value: value)

        caught_up.add_serving_callback(submit)
        return future

    def submit_here(self, words: Words, target: int, level: ReadLevel | None = None) -> Future:
        """`submit` in this process, even if `remote` is set."""
        future = Future(words, target)
        try:
            call = Call(copy_command(words), target, future)
        except Exception as error:
            future.set(CommandError(f"the words cannot be copied: {type(error).__name__}: {error}"))
            return future

        # A command that is sent from inside another cannot be queued: the loop would get to it only
        # after the outer one has returned.
        service = self._service
        if service is not None and (self.in_loop() or self.in_direct_read()):
            future.resolver_thread_id = threading.get_ident()
            direct = None if self.in_loop() else service.direct
            # A signal handler may call us during a direct read. The data cannot advance until that
            # read ends, so they must be fresh enough already.
            if direct is not None and not direct.allows_inside(level):
                future.set(TryAgain("this call interrupts a read, and cannot wait for newer data"))
                return future
            # A callback on the loop is not inside a command, so it goes on like any other caller.
            if service.handling or not self.in_loop():
                self._submit_inside(service, call)
                return future

        if service is not None and level is not None:
            call.read_mode = service.shard.paths.read_queue.level(level)
        is_delegated = (
            service is not None
            and self._loop is not None
            and service.shard.paths.proposer.is_delegated
        )
        # `send_direct` knows only the commands of target 0. And the queue must be empty, or this
        # write would overtake calls that the serving thread has yet to see.
        if service and is_delegated and not (target or self._calls) and service.send_direct(call):
            return future

        self._enqueue(call)
        return future

    def _enqueue(self, call: Call) -> None:
        """Queue a call for the serving thread, and wake that unless a wake-up is pending."""
        if len(self._calls) >= CALLS_MAX:
            call.finish(too_many_calls())
            return

        # Append before we check `_ended`. `_run` sets that before it empties the queue, so one of
        # the two threads is sure to refuse a call that comes as the loop ends.
        self._calls.append(call)
        loop = self._loop
        if loop is None or self._ended.is_set():
            self._refuse_calls()
        elif not self._calls_queued:
            self._calls_queued = True
            try:
                loop.call_soon_threadsafe(self._dispatch_calls)
            except RuntimeError:
                self._refuse_calls()

    def _submit_inside(self, service: NodeService, call: Call) -> None:
        """Run or refuse a command that a running handler has sent.

        A read runs at once. A write is accepted only from an admin command (`reader.alone`). The
        handler of a write runs on every node and in every replay, and would send it each time.
        """
        # For an unknown name this is None, and the gate supplies the error.
        command: Any = (
            service.shard.agreement.dispatch_table.find_at(call.target, call.words[0])
            if call.words
            else None
        )
        # `whole` is the command itself or, for one such as BLPOP, its attempt without blocking. The
        # verdict is None if the command may run.
        verdict = service.front.gate.admit(
            HANDLER, None if command is None else command.whole, call.words
        )
        if verdict is not None:
            call.finish(verdict)
        elif not command.whole.write:  # runs inside the calling handler
            value = decode_raw(command.perform(self._host, call.words))
            # Copy the result, so that the handler cannot change stored data through it. Old
            # agreement levels did not, and their logs must replay as they ran.
            call.finish(handed_out(value) if self._host.store.behaviour.guards_handlers else value)
        elif self._host.store.tracker.in_machine_write():
            self._warn_of_refusal(MACHINES_INNER_WRITE, command.name)
            call.finish(
                CommandError(f"a machine's write cannot send {command.name!r}: {MACHINE_ADVICE}")
            )
        elif not (service.front.reader.alone and self.in_loop()):
            self._warn_of_refusal(INNER_WRITE, command.name)
            call.finish(
                CommandError(
                    f"a handler cannot send {command.name!r} through the log of its own node; call "
                    "its function if that is deterministic, or do it from another thread"
                )
            )
        else:
            service.call(call)

    def _warn_of_refusal(self, warning: str, command: str) -> None:
        """Log a refused write. `node.request` returns errors, so a handler may overlook one."""
        store = self._host.store
        store.databases.warnings.warn(store.tracker.handler, warning, command)

    def _dispatch_calls(self) -> None:
        """In the serving thread: start the calls that other threads have queued."""
        self._calls_queued = False
        calls, service = self._calls, self._service
        if service is None:
            return

        # Writes and reads are normally collected, and sent to consensus in the loop's next turn.
        # These calls are collected already, and another turn would cost a system call and perhaps a
        # wait for the GIL. So we send them ourselves with `end_turn`, unless `take_turn` returns
        # False because that is scheduled anyway.
        shard = service.shard
        sends, asks = shard.paths.proposer.take_turn(), shard.paths.read_queue.take_turn()
        try:
            for _ in range(min(len(calls), CALLS_PER_TURN)):
                service.call(calls.popleft())
            shard.flush_replies()
        finally:
            if sends:
                shard.paths.proposer.end_turn()
            if asks:
                shard.paths.read_queue.end_turn()

        if calls and self._loop is not None and not self._calls_queued:
            self._calls_queued = True  # clients have their turn before the rest
            self._loop.call_soon(self._dispatch_calls)

    def _refuse_calls(self) -> None:
        self._calls_queued = False
        while True:
            try:
                call = self._calls.popleft()
            except IndexError:
                return
            call.finish(TryAgain(NOT_RUNNING if self.has_run else NOT_STARTED))

    def _ask(self, name: str, *fields: object) -> Future:
        """Send a request to the consensus process, and return the future of its answer."""
        future, request = Future((name, *fields)), ConsensusRequest(name, fields)
        return self._in_loop_soon(future, lambda service: service.link.ask(future, request))

    def _settings_changed(self) -> None:
        """Apply changed settings. Called from any thread."""
        if self.in_loop() and self._service is not None:
            self._service.apply_settings()
        else:
            self._in_loop_soon(Future(("config",)), NodeService.apply_settings)

    def _in_loop_soon(self, future: Future, action: Callable[[NodeService], object]) -> Future:
        """Schedule `action`, which completes `future`, on the serving loop. Returns `future`."""
        if self.in_loop() or self.in_direct_read():
            future.resolver_thread_id = threading.get_ident()
        loop, service = self._loop, self._service
        if loop is not None and service is not None and self.running:
            with contextlib.suppress(RuntimeError):  # the loop has just closed
                loop.call_soon_threadsafe(action, service)
                return future
        if self.elsewhere() is None:
            future.set(TryAgain("the node is not running; nothing was done"))
        else:
            future.set(TryAgain("the node is in another process; use a RAFT command instead"))
        return future

    def soon(self, action: Callable[[], object]) -> None:
        """Run an action in the serving thread, if there is one."""
        self._in_loop_soon(Future(("soon",)), lambda _: action())

    def catch_up(self) -> Future:
        """Completes when this node serves and has every acknowledged write, or with an error."""
        remote = self.elsewhere()
        return self.catch_up_here() if remote is None else remote.catch_up()

    def catch_up_here(self) -> Future:
        """`catch_up` in this process, even if `remote` is set."""
        future = Future(("catch up",))

        def has_read(service: NodeService, reading: Future) -> None:
            # The data are current now, or `reading` has an error. But the program's first calls
            # could still fail: a handler is refused until the nodes have agreed on its version
            # (`is_settling`), and some reads need the machines' indexes, which are built in the
            # background. `indexing` describes that work, and is empty when it is done. A member
            # that is down may keep `is_settling` true, so that counts only shortly after the start.
            indexing = self._host.store.background_jobs.why_not_ready()
            age = service.system.monotonic() - service.born
            if (
                age < SETTLE_SECONDS_MAX
                and service.shard.agreement.versions.negotiator.is_settling()
            ):
                future.set(TryAgain("the nodes have yet to agree on the commands of the program"))
            elif indexing and self._indexed is not service:  # only a starting node waits for that
                future.set(TryAgain(indexing))
            else:
                if not isinstance(reading.value, BaseException):
                    self._indexed = service
                # A node that is stopping, removed or loading is not ready, whatever the read says.
                future.set(service.front.gate.unavailable() or reading.value)

        def read(service: NodeService) -> None:
            service.front.reader.catch_up().add_serving_callback(partial(has_read, service))

        return self._in_loop_soon(future, read)

    def read(self, name: str, function: Callable[[], object]) -> PendingRead:
        """Run `function` in the serving thread as a read, and return the future of its result.

        It may block by returning a `Wait`, and then runs again when the keys named there change.
        """
        remote = self.elsewhere()
        return self.read_here(name, function) if remote is None else remote.read(name, function)

    def read_here(self, name: str, function: Callable[[], object]) -> PendingRead:
        """`read` in this process, even if `remote` is set."""
        pending = PendingRead(name)

        def begin(service: NodeService) -> None:
            # Wrap the function as a command, so that it can block like any other. 1 and UNLIMITED
            # bound its number of words, and `failures` counts its exceptions.
            command = BoundCommand(
                name,
                lambda node, words: function(),
                1,
                UNLIMITED,
                service.shard.agreement.dispatch_table.failures,
            )
            command.read = True
            waiting = service.waits.begin(command, [name], 0)
            waiting.add_serving_callback(lambda done: pending.set(done.value))
            pending.parked(waiting.abandon)  # called if the caller gives up
            service.shard.flush_replies()

        self._in_loop_soon(pending, begin)
        return pending

    def change(self, op: str, nid: str, addr: str = "") -> Future:
        """Change the membership: op as `RaftNode.request_change` says; the answer is True."""
        return self._ask("change", op, nid, addr)

    def transfer(self, nid: str = "") -> Future:
        """Hand leadership to `nid` ("": the best successor).

        The new leader stays even if another node has a higher configured priority.
        """
        future = Future(("transfer", nid))
        return self._in_loop_soon(future, lambda service: service.link.choose_leader(future, nid))

    def step_down(self) -> Future:
        """Hand leadership to the best successor. We may get it back if our priority is higher."""
        return self._ask("transfer", "")

    def hold_handlers(self, holds: bool) -> None:
        """Make new writes of the program's handlers wait, or let them go on.

        `relay.farewell` holds them before `save_for_next_release`. A write after that snapshot
        would be replayed by the next release of the program, whose handler may differ.
        """

        def hold(service: NodeService) -> None:
            service.front.gate.holds_handlers = holds

        self._in_loop_soon(Future(("hold",)), hold)

    def save_for_next_release(self) -> Future:
        """Write the snapshot that a clean stop would write now, if any."""
        future = Future(("snapshot",))

        def save(service: NodeService) -> None:
            if needs_last_snapshot(service.shard):
                service.saving.want(future, None)
            else:
                future.set(None)

        return self._in_loop_soon(future, save)

    def status(self) -> Future:
        """Ask consensus for its status, as a dict."""
        return self._ask("status")

    def read_entries(self, index: int) -> Future:
        """Ask consensus for committed entries; see `LogExport.read`."""
        return self._ask("entries", index)

    def read_outcomes(self, first: int, last: int) -> Future:
        """Read the digests of what handlers and scripts did in the entries `first` to `last`."""
        future = Future(("outcomes",))
        return self._in_loop_soon(
            future, lambda service: future.set(service.shard.checks.outcomes.export(first, last))
        )

    def survey_answers(self) -> Future:
        """Find out how long stored answers are needed; see `Purge.survey_answers`."""
        future = Future(("purge",))
        return self._in_loop_soon(
            future, lambda service: service.saving.purge.survey_answers(future)
        )

    def start_purge(self, index: int) -> Future:
        """Begin to remove from the files what the entries up to `index` have deleted."""
        future = Future(("purge",))

        def start(service: NodeService) -> None:
            service.saving.purge.start(index)
            future.set(True)

        return self._in_loop_soon(future, start)

    def purge_status(self) -> Future:
        """Return the state of the latest purge, and its step or its error."""
        future = Future(("purge",))
        return self._in_loop_soon(
            future, lambda service: future.set([*service.saving.purge.status])
        )

    def begin_backup(self) -> Future:
        """Start a backup for a client to download. The answer is its name."""
        future = Future(("backup",))
        return self._in_loop_soon(future, lambda service: service.saving.backups.begin(future))

    def read_backup(self, name: str, offset: int) -> Future:
        """Read a piece of a backup; see `Backups.read`."""
        future = Future(("backup",))

        def read(service: NodeService) -> None:
            # If the disk or consensus hangs, an unfinished backup fails with this reason.
            why_stuck = service.readiness.why_stuck_for(STUCK_SECONDS_MAX)
            service.saving.backups.read(future, name, offset, why_stuck)

        return self._in_loop_soon(future, read)

    def checkpoint(self, filename: str | None = None) -> Future:
        """Write a snapshot, and copy it to `filename` if given. The answer is the path."""
        future = Future(("checkpoint",))
        return self._in_loop_soon(future, lambda service: service.saving.want(future, filename))
