"""The lifecycle of a node: starting, stopping, exit status and logging.

    start    ─► _start_run ─► _serve           status page, engine, workers, services, leader tasks
    shutdown ─► _shut_down ─► _stop_serving    the same, in reverse order

A *run* lasts from `start` until the shutdown is complete. An ordinary node serves for the whole
run. A shared node serves only while this process owns it. So in the middle of a run, `SharedNode`
calls `_serve` when this process takes the node over, and `_hand_over` when it gives the node up.

"Worker" has two meanings here. In `worker_map`, it is pyraft's `Worker`: a table of command
handlers, with a port at some offset from the node's. The engine serves the one at offset 0, and we
start the others. Where a node is shared, a worker is a process of the web server.
"""

import dataclasses
import logging
import os
import signal
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._calling.program import ProgramSender
from pyraft_fast._commands.admin import log_level
from pyraft_fast._commands.data_view import DataView
from pyraft_fast._commands.declarations import as_written
from pyraft_fast._commands.sources.lazy_imports import load_lazy_imports
from pyraft_fast._config.address import parse_address
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.os_threads import check_host, join_thread, start_apart, start_thread
from pyraft_fast._node.never_started import NEVER_STARTED, cancel_reminder
from pyraft_fast._output.development import check_dev_folder, is_under_dev, report_sources
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.cluster.roles import LETTERS
from pyraft_fast._server.process import forks, importing, startup
from pyraft_fast._server.process.at_exit import stop_with_program
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.exits import (
    Exit,
    FinalExit,
    has_log_handler,
    omit_traceback,
    print_error,
)
from pyraft_fast._server.process.first_data import keep_first_data
from pyraft_fast._server.process.origin import record_origin
from pyraft_fast._server.process.refusals import handler_refusals
from pyraft_fast._server.process.restore import import_snapshot
from pyraft_fast._server.process.signals import on_signals, wait_for_end
from pyraft_fast._server.process.web_server import end_master
from pyraft_fast._server.tasks.services import Services
from pyraft_fast._server.tasks.supervisor import TaskSupervisor
from pyraft_fast.errors import ConfigError, NoAnswer, RaftException, StartError, StorageError
from pyraft_fast.machines._feed.feed import Feed
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.worker.worker import Worker
lazy from pyraft_fast._server.web.server import Web

if TYPE_CHECKING:  # a dataclass would resolve a lazy import
    from pyraft_fast._server.shared_node.shared_node import Assignment, SharedNode

JOIN_SECONDS: Final = 2.0  # how long to wait for a stopping worker's threads
HTTP_BACKLOG: Final = 64
READY_AGAIN_SECONDS: Final = 0.05  # interval between readiness checks
# Delay before the first "not ready" warning, and later ones.
READY_WARN_SECONDS: Final = (5.0, 30.0)
# A subclass written for pyraft may override these methods. We never call them, so `start` warns.
PYRAFT_INTERNALS: Final = ("set_leader", "do_leader", "do_follower", "do_candidate", "append_entry")


class _OverridableProperty[T]:
    """A property that a program can overwrite, since it may use that name for its own attribute.

    It has no `__set__`, so Python prefers a value in the instance's dict.
    """

    def __init__(self, get: Callable[[Any], T]) -> None:
        self._get = get
        self.__doc__ = get.__doc__

    def __get__(self, node: object, kind: object = None) -> T:
        return self if node is None else self._get(node)  # type: ignore[return-value]


@dataclasses.dataclass(slots=True)
class _Run:
    """The state of one run. It is kept in one object so that the node has few attributes."""

    modules: list[str]  # the program's modules that have made and started the node
    is_requested: bool = False  # the program has asked for a start
    is_reminded: bool = False  # we have warned of a call before that
    sharing: SharedNode | None = None  # None unless the node is shared
    # This is set when the start is over, even if it has failed.
    has_started: threading.Event = dataclasses.field(default_factory=threading.Event)
    exit_watcher: threading.Thread | None = None  # stops the node when the program exits
    services: Services = dataclasses.field(default_factory=Services)
    shutdown_thread: threading.Thread | None = None  # runs `_shut_down`
    ends_for_all: bool = False  # no other worker may take the node over

    # Whether the web server relies on the node, so that `_end_web_server` must end it if the node
    # fails. It is False during the start, when a failure reaches the program as an exception.
    is_in_use: bool = False
    ends_on_sigterm: bool = False  # a web server in this process shuts down cleanly on SIGTERM


class Lifecycle(DataView):
    """The methods of a node that start and stop it.

    The base class provides `store`, the node's data. `RaftNode` sets the attributes declared below.
    """

    is_shared = False
    """Whether the processes of one web server share this node. Set it before `start`."""

    nid: str
    worker_map: dict[int, Worker]
    engine: Engine
    machines: Machines
    data_lock: threading.RLock
    settings: Settings
    _loaded = ""  # the file that `load` has read
    _is_load_postponed = False  # the folder was locked then, so the start must import that file
    _feed: Feed  # publishes changes to machines
    _sender: ProgramSender  # sends the calls that may need several attempts
    _supervisor: TaskSupervisor  # runs the leader tasks

    def __init__(self) -> None:
        super().__init__()
        self.logger = get_logger("pyraft_fast")

        self._exit = Exit()
        self.shutdown_event = threading.Event()
        self._shutdown_lock = threading.RLock()  # a signal handler may interrupt its holder
        self._stopped = threading.Event()
        self._stopped.set()
        self._this_run = _Run(importing.modules_being_imported())
        self._web: Web | None = None

        # A dedicated process is importing the program, and will look for its node in this list.
        if importing.postpone_start is not None:
            importing.imported_nodes.append(self)

    @property
    def state(self) -> str:
        """`l` leader, `f` follower (or learner), `c` candidate (or not yet a member)."""
        return LETTERS.get(self.engine.status.role, "c")

    @state.setter
    def state(self, state: str) -> None:
        # pyraft calls `on_leader` and the like before it changes the state, so its programs assign
        # the new state in those callbacks. Here it has changed already, and that needs no warning.
        if state != self.state:
            self.log_warn(
                f"ignored node.state = {state!r}: only elections change it. To move the "
                "leadership, call node.request_transfer()"
            )

    @_OverridableProperty
    def peer_lock(self) -> threading.RLock:
        """A lock for pyraft's programs. They do not need it, because `peers` is a copy."""
        return vars(self).setdefault("peer_lock", threading.RLock())  # type: ignore[no-any-return]

    @_OverridableProperty
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows. For work, use a leader task instead.

        In a web worker without the node, this and `leader` can be 0.2 seconds late.
        """
        return self.state == "l"

    @_OverridableProperty
    def leader(self) -> str | None:
        """The id of the leader, or None if this node knows of none."""
        return self.engine.status.leader or None

    @property
    def term(self) -> int:
        """The current term, as last reported by the consensus process."""
        return self.engine.status.term

    @property
    def shutdown_flag(self) -> bool:
        """True from the moment the node is told to stop; background loops should test it."""
        return self.shutdown_event.is_set()

    @shutdown_flag.setter
    def shutdown_flag(self, is_set: bool) -> None:
        if is_set:
            self.shutdown()

    @property
    def exit_status(self) -> int:
        """0, or a nonzero status if the node had to stop (see `exit_reason`).

        The process exits with this status automatically. A program that reads it after a failure
        takes over that decision.
        """
        self._exit.see()
        return self._exit.status

    @exit_status.setter
    def exit_status(self, status: int) -> None:
        self._exit.choose(status)

    @property
    def exit_reason(self) -> str:
        """Why the node had to stop, or "" if it has not failed."""
        return self._exit.reason

    # Starting and stopping

    def start(self) -> None:
        """Start serving, and return when clients can connect. Does nothing if already running.

        The node runs until it is told to stop or the program exits, and then shuts down cleanly.
        If it `is_shared`, and another process of this server has started it, we use that one.
        Raises StartError (port in use, folder locked, unusable files) and ConfigError.
        """
        cancel_reminder()
        if self.shutdown_flag:
            self._stopped.wait()  # the previous shutdown is still in progress
        # With `remote` set, we are a client of a shared node, or a start is postponed already.
        if self.engine.thread.running or self.engine.calls.remote is not None:
            return

        check_host()  # refuses to run under eventlet, for example
        log_level.yield_to_program()  # if the program has set up logging, its level applies

        # `pyraft-fast dev` needs to know which source files to watch, and must not open real data.
        if is_under_dev():
            report_sources()
            if self.engine.uses_folder:
                check_dev_folder(self.settings.folder)
        if unused := [name for name in PYRAFT_INTERNALS if callable(getattr(self, name, None))]:
            self.log_warn(
                f"nothing calls {', '.join(unused)} of pyraft here, since Raft runs in another "
                "process; use callbacks such as on_leader"
            )

        # A dedicated process postpones the real start until it has imported the whole program.
        self._note_request()
        if importing.postpone_start is not None and self.engine.uses_folder:
            importing.postpone_start(self, self._start_run)
        else:
            self._start_run()

    def _note_request(self) -> None:
        """Record that a start was requested, and which modules a dedicated process must import.

        They are found on the stack, so call this in the thread in which the program asks.
        """
        run = self._this_run
        run.is_requested = True
        # The outermost import comes first, since it may prepare the others, as wsgi.py does.
        modules = [*importing.modules_being_imported(), *run.modules]
        if caller := importing.calling_module():
            modules.append(caller)
        run.modules = [*dict.fromkeys(modules)]

    def _remind_of_start(self) -> None:
        """Warn once that a call has failed because nobody has started this node.

        A web application turns that error into a 503, so it would look like an outage.
        """
        run = self._this_run
        if not run.is_requested and not run.is_reminded:
            run.is_reminded = True
            self.log_warn(NEVER_STARTED)

    def _is_left_to_server(self) -> bool:
        """Whether this is a shared node that this program will not start.

        A management command may import a web application, whose node only the web server starts.
        `RaftNode` then does not retry its calls, since no retry could succeed. We assume this only
        in the main thread, since another thread may call just before the main one starts the node.
        """
        if self._this_run.is_requested or self.engine.thread.has_run or not self.is_shared:
            return False
        return threading.current_thread() is threading.main_thread()

    def _start_run(self, assignment: Assignment | None = None) -> None:
        """Begin a run: serve here, or connect to the process that runs the shared node.

        Only a dedicated process passes an `assignment`, which holds the lock of the node's folder.
        """
        self._load_lazy_imports()
        if self.engine.uses_folder:  # the tools that replay a log must get at any program's data
            self._check_program()
        is_shared = self.is_shared or self.settings.dedicated or assignment is not None
        run = self._this_run = _Run(self._this_run.modules, is_requested=True)
        if is_shared and self.engine.uses_folder:
            from pyraft_fast._server.shared_node.shared_node import SharedNode  # loaded on demand

            run.sharing = SharedNode(
                self, self._sender, self._serve, self._hand_over, run.has_started, assignment
            )

        self.shutdown_event.clear()
        self._stopped.clear()
        self._exit.begin()
        try:
            if run.sharing is None or run.sharing.enter(run.modules):  # True if we are the owner
                self._serve()
        except BaseException:
            if run.sharing is not None:
                run.sharing.close(None)  # None lets another worker take the node over
            self._stopped.set()  # or join() would wait forever
            raise
        finally:
            run.has_started.set()

        if not self.shutdown_flag:
            run.is_in_use = True
            run.exit_watcher = stop_with_program(self.nid, self._stopped, self.shutdown)

    def _load_lazy_imports(self) -> None:
        """Load what the commands import lazily, here and not in the serving thread.

        Such a module may import the one that is starting us, whose lock this thread holds.
        """
        for worker in self.worker_map.values():
            for spec in worker.table.own_specs():
                if not spec.machine:
                    earlier = (
                        ()
                        if spec.declaration.stated is None
                        else spec.declaration.stated.earlier.values()
                    )
                    functions = [spec.function, *earlier]
                    load_lazy_imports([as_written(one) for one in functions])
        for lineage in self.machines.versions.lineages.values():
            for release in lineage.releases.values():
                load_lazy_imports(release.program_code())

    def _check_program(self) -> None:
        """Raise StartError for a mistake in a handler or a machine that would harm data."""
        tables = {offset: worker.table for offset, worker in self.worker_map.items()}
        lines = handler_refusals(tables, is_drill=self.settings.drill)
        if refusal := "\n".join(lines) or refusal_of_machines(self.machines):
            raise StartError(refusal)

    def _write_first_snapshot(self) -> None:
        """Store a new cluster's backup or initial values, if it has any. Raises StartError."""
        lock = self.engine.take_lock()
        try:
            if self._is_load_postponed:
                self.settings.load = import_snapshot(self._loaded, self.settings)
                self._is_load_postponed = False
            keep_first_data(self, self._loaded)
            record_origin(self._loaded, self.settings)
        except StorageError as error:
            raise StartError(str(error)) from None
        finally:
            os.close(lock)

    def _serve(self) -> None:
        """Run the node in this process."""
        # The program may have put initial values into `node.data`, the store. Its `version` is 0
        # until a log entry is applied. If the cluster is new, save the values as its first
        # snapshot, because the engine rebuilds the store from the node's files.
        if self.engine.uses_folder and not self.store.version:
            self._write_first_snapshot()
        self.store.clear()

        try:
            self._start_web()
            self.engine.start()
        except BaseException:
            self._stop_web()
            raise

        if self.shutdown_flag:  # shutdown() came before there was anything to stop
            self.engine.stop()
            self._stop_web()
            return

        try:
            for offset, worker in self.worker_map.items():
                if offset:
                    worker.start(self)
        except OSError as error:
            self.shutdown()
            raise StartError(f"worker at offset {offset} cannot listen: {error}") from None

        try:
            self._this_run.services.start(self, self.settings.services)
        except Exception:
            self.shutdown()
            raise
        if not self.settings.drill:
            self._supervisor.start()

    def _stop_serving(self, withdraw: Callable[[], None]) -> None:
        """Undo `_serve`.

        `withdraw` disconnects this process from a shared node, or tells the other processes that it
        stops here. It comes after our tasks and services have ended, since they may still make
        calls.
        """
        try:
            self._supervisor.stop()
            self._this_run.services.stop()
            withdraw()
            extra = [worker for offset, worker in self.worker_map.items() if offset]
            for worker in extra:
                worker.shutdown()
            self.engine.stop()
            for worker in extra:
                worker.join(JOIN_SECONDS)
        finally:
            self._stop_web()

    def _hand_over(self, withdraw: Callable[[], None]) -> None:
        """Stop serving without ending the run, because another worker takes the node."""
        self._stop_serving(withdraw)
        self._this_run.services = Services()  # the node may come back

    def _start_web(self) -> None:
        """Serve `--http`. This comes first, so that health checks can see the node starting."""
        if self.settings.http is None:
            return
        host, port = parse_address(self.settings.http)
        listener = startup.listen(host, port, HTTP_BACKLOG, "for --http", "--http")

        def start() -> Web:
            web = Web(self.engine.status, self.settings, listener)
            forks.watch(web)  # a forked child must not keep its sockets
            web.start()
            return web

        # Under gevent, the page's event loop must be made in a real thread of its own.
        try:
            self._web = start_apart(start)
        except ConfigError:  # a certificate cannot be used
            listener.close()
            raise
        scheme = "https" if self.settings.tls_port else "http"
        to_whom = "" if self._web.is_private else ", for everyone who may call INFO"
        self.log_info(f"status page at {scheme}://{self.settings.http}/{to_whom}")

    def _stop_web(self) -> None:
        if self._web is not None:
            self._web.stop()
            self._web = None

    def wait_ready(self, seconds: float | None = None) -> None:
        """Wait until there is a leader and this node has applied every acknowledged write.

        While it waits for other nodes, the node logs warnings. Raises StartError if it stops first,
        and TimeoutError after `seconds`.
        """
        began = time.monotonic()
        first, again = READY_WARN_SECONDS
        warn_at = began + first
        while not self.shutdown_flag:
            try:
                # This succeeds once the node has every acknowledged write, and fails without a
                # leader.
                self.engine.calls.catch_up().get()
                return
            except RaftException as error:
                now = time.monotonic()
                if seconds is not None and now >= began + seconds:
                    raise NoAnswer(f"node {self.nid} is not ready: {error}") from None
                if now >= warn_at:
                    warn_at = now + again
                    self.log_warn(f"not ready yet, still waiting{self._awaited_members()}: {error}")
            self.shutdown_event.wait(READY_AGAIN_SECONDS)
        self._exit.see()  # the exception tells the program of the failure
        why = self.exit_reason or "it was told to stop"
        raise StartError(f"node {self.nid} stopped before it was ready: {why}")

    def _awaited_members(self) -> str:
        """Name the members that a node without a leader has no link to, for its warning."""
        info = self.engine.status.cluster_info()
        if info.get("leader_nid"):
            return ""

        awaited = self.settings.others  # from the flags, until the node knows its members
        if members := info.get("members"):
            awaited = [
                (member["nid"], member["addr"]) for member in members if not member.get("up")
            ]
        names = [
            f"node {nid} at {addr}" if nid else addr for nid, addr in awaited if nid != self.nid
        ]
        return f" for {', '.join(names)}" if names else ""

    def shutdown(self) -> None:
        """Begin to stop: hand over leadership and disconnect clients. Use `join()` to wait."""
        with self._shutdown_lock:
            if self.shutdown_flag:
                return
            self.shutdown_event.set()

        # The serving thread gets here after a failure, or for the SHUTDOWN command. Both end a
        # shared node for all workers. A call from any other thread concerns only this process.
        self._this_run.ends_for_all = self.engine.thread.in_loop()

        # If a machine's write has called `shutdown`, the engine reports that write as a crash, and
        # the other nodes then try it in a fork first. Otherwise a machine's timer would run the
        # same write on each new leader, and stop them all.
        self.engine.shutdown_asked()
        self._this_run.shutdown_thread = start_thread(
            self._shut_down, f"pyraft-shutdown-{self.nid}", None
        )

    def _shut_down(self) -> None:
        """Carry out a shutdown, in the thread that `shutdown` has started for it."""
        run = self._this_run
        sharing = run.sharing

        # A client only disconnects from the node, so a "stopping" in the log would mislead.
        log = self.log_debug if sharing is not None and sharing.is_client else self.log_info
        log("stopping")

        try:
            if sharing is not None:
                # A start that is under way still uses the lock and the sockets that `close`
                # releases, so it must end first.
                if not run.has_started.is_set():
                    self.engine.stop()  # Do not wait until it has loaded all its data.
                    run.has_started.wait()
                sharing.stop_takeover()  # or this process could become the owner while it stops
            self._stop_serving(sharing.withdraw if sharing is not None else lambda: None)
        finally:
            if sharing is not None:
                final = FinalExit(self._exit.status, self._exit.reason)
                sharing.close(final if run.ends_for_all else None)
            self._feed.end()
            log("stopped")
            self._end_web_server()
            self._stopped.set()
            if run.exit_watcher is not None:
                join_thread(run.exit_watcher)

    def _end_web_server(self) -> None:
        """End the server that needs this node, if a command or a failure has stopped the node."""
        run = self._this_run
        sharing = run.sharing
        if sharing is None or not run.is_in_use:
            return

        # The node has ended for good either here, or in its owner, which has then told us.
        ends_for_all = run.ends_for_all or sharing.has_ended_for_all

        # If a worker merely exited, its master would replace it. So we end the master.
        if ends_for_all and sharing.is_server_child and end_master():
            self.log_info("the web server ends with its node")
        elif run.ends_on_sigterm and (ends_for_all or self._exit.status):
            # End only this process. If the failure was its own, another may take the node over.
            self.log_info(f"process {os.getpid()} of the web server ends with its node")
            os.kill(os.getpid(), signal.SIGTERM)

    def join(self, timeout: float | None = None) -> bool:
        """Wait until the node has stopped. Returns False if `timeout` seconds pass first.

        While the main thread waits here, Ctrl-C, SIGTERM and SIGHUP stop the node, unless the
        program handles them itself.
        """
        if not wait_for_end(self._stopped, self.shutdown, timeout):
            return False
        shutdown_thread = self._this_run.shutdown_thread
        if shutdown_thread is not None and shutdown_thread is not threading.current_thread():
            shutdown_thread.join()  # returns at once, and leaves none of our threads behind
        return True

    def run(self) -> int:
        """Start the node, wait until it has stopped, and return its `exit_status`.

        In the main thread, Ctrl-C, SIGTERM and SIGHUP stop it, even during startup. Raises the same
        errors as `start()`.
        """
        asked = threading.Event()

        def stop() -> None:
            asked.set()
            self.shutdown()

        with on_signals(stop):
            try:
                self.start()
            except StartError as error:
                if not asked.is_set():
                    if threading.current_thread() is not threading.main_thread():
                        self._exit.fail(1, str(error))  # a thread's exception sets no exit status
                    omit_traceback(error)
                    raise
            if asked.is_set():  # the signal came too early for start() to see it
                self.shutdown()
            self.join()

        # Unlike `exit_status`, this does not mark a failure as seen. So the process exits with that
        # status even if the program ignores our result.
        return self._exit.status

    def fail(self, text: str, status: int) -> None:
        """Stop this node because it cannot go on; see `exit_status` and `exit_reason`."""
        if has_log_handler(self.logger, logging.ERROR):
            self.log_error(f"this node stops: {text}")
        else:
            print_error(f"pyraft-fast: node {self.nid} stops: {text}")
        self._exit.fail(status, text)
        self.shutdown()

    def shutdown_from_log(self, time_ms: int) -> None:
        """Obey a cluster-wide shutdown in the log, unless the entry predates this start.

        A restarted node replays its log, and would otherwise stop again at the same entry.
        """
        if time_ms >= self.engine.status.started_ms:
            self.engine.stop_with_all()  # the engine will wait for the others' last writes
            self.shutdown()

    # Log lines, with pyraft's prefix

    def log_debug(self, msg: str) -> None:
        """Log a line at level DEBUG."""
        self._log_with_prefix(logging.DEBUG, msg)

    def log_info(self, msg: str) -> None:
        """Log a line at level INFO."""
        self._log_with_prefix(logging.INFO, msg)

    def log_warn(self, msg: str) -> None:
        """Log a line at level WARNING."""
        self._log_with_prefix(logging.WARNING, msg)

    def log_error(self, msg: str) -> None:
        """Log a line at level ERROR."""
        self._log_with_prefix(logging.ERROR, msg)

    def _log_with_prefix(self, level: int, msg: str) -> None:
        if self.logger.isEnabledFor(level):
            node = f"{self.nid}-{self.term}({self.state})"
            self.logger.log(level, "[%s] %s", node, msg, extra={"node": node})
