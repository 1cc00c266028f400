"""The main function of a dedicated process, which imports the program and runs its node.

    1. Read the worker's `Request` from the process that has launched us (see `dedicated`).
    2. Import the program, and find the node with the requested id and folder.
    3. Start that node, and report the outcome to the launcher.
    4. Serve until the node stops, the web server ends, or a successor is ready (`succession`).

Many programs call `node.start()` in the middle of a module. We postpone that until step 3, so that
no command runs against a half-imported module. But if the import goes on to use the node, the node
starts at once, as it would in a worker.

A process that a worker has launched inherits the lock, and a `Greeter` answers the other workers
during its import. A successor has no lock yet, and waits for it in step 3. Either one passes the
node's real `start` an `Assignment`, which makes it the owner without a race for the lock.

If we report NOT_IMPORTABLE, a worker runs the node itself.

To detect a new release later, `LoadedFiles` records the files that the program depends on. It is
stricter about the import than about later reads: a file that the import has read counts as changed
even if it is deleted, and so does a listed folder that gains a file. A node's start within the
import is exempt, since data files are no part of a release.
"""

import contextlib
import os
import signal
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Final, NoReturn

from pyraft_fast._runtime.platform import is_running
from pyraft_fast._server.process import forks, importing
from pyraft_fast._server.process.engine_calls import RemoteEngine
from pyraft_fast._server.process.signals import on_signals
from pyraft_fast._server.shared_node import family
from pyraft_fast._server.shared_node.code_stamp import LoadedFiles
from pyraft_fast._server.shared_node.dedicated import (
    POLL_SECONDS,
    Outcome,
    Report,
    Request,
    send_line,
)
from pyraft_fast._server.shared_node.greeter import Greeter
from pyraft_fast._server.shared_node.pinned_folder import folder_in_server
from pyraft_fast._server.shared_node.program import NotImportable
from pyraft_fast._server.shared_node.shared_node import Assignment, SharingHost
from pyraft_fast._server.shared_node.succession import Succession
from pyraft_fast._storage.lock import lock_folder, record_holder
from pyraft_fast.errors import ConfigError, StartError

IMPORT_SECONDS_MAX: Final = 60.0
EXIT_SECONDS_MAX: Final = 3.0  # for the program's threads and `atexit` functions
# These may be sent to all processes of the server, which decides what they mean.
LEFT_TO_SERVER: Final = (
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGHUP,
    signal.SIGUSR1,
    signal.SIGUSR2,
)


def main() -> NoReturn:
    """Run with the descriptors on the command line; see `dedicated`."""
    _set_signals()
    launcher_fd, *fds = map(int, sys.argv[1:])
    for fd in (launcher_fd, *fds):
        os.set_inheritable(fd, False)

    with socket.socket(fileno=launcher_fd) as launcher:
        with launcher.makefile("rb") as lines:
            line = lines.readline()
        if not line.endswith(b"\n"):  # the worker has ended
            sys.exit(1)
        request = Request.decode(line)
        sys.argv[:] = request.argv
        family.join_server(request.server_pid)
        process = DedicatedProcess(request, launcher, fds)
        # gunicorn's master may be our parent, and stops if a child exits with 3 or 4. So we do not
        # pass the node's own exit status on.
        status = 0 if process.run() else 1

    # Exit normally, but do not let the program's threads keep the process alive.
    timer = threading.Timer(EXIT_SECONDS_MAX, os._exit, [status])
    timer.daemon = True
    timer.start()
    sys.exit(status)


def _set_signals() -> None:
    """Ignore the signals that are meant for the server, and let SIGTERM end this process."""
    for number in LEFT_TO_SERVER:
        # SIG_IGN would survive an exec, and the program's subprocesses would ignore the signal too.
        signal.signal(number, lambda *_: None)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


class DedicatedProcess:
    """Takes the node from the program's import to its end.

    `fds` are the folder's lock and the listening control socket. A successor gets neither.
    """

    def __init__(self, request: Request, launcher: socket.socket, fds: list[int]) -> None:
        self._request = request
        self._launcher = launcher
        self._fds = fds
        self._lock_fd = -1
        self._greeter: Greeter | None = None
        if fds:
            self._lock_fd, listener_fd = fds
            record_holder(self._lock_fd)  # writes our pid into the lock file
            listener = socket.socket(fileno=listener_fd)
            self._greeter = Greeter(listener, request.server_pid, request.is_takeover)
        self._files = LoadedFiles()
        self._node: SharingHost | None = None  # once the program has called its `start`
        self._has_begun = False  # the node's real start has begun
        self._starts: dict[SharingHost, Callable[..., None]] = {}  # those that are postponed
        self._starting = threading.RLock()
        self._succession: Succession | None = None
        forks.watch(self)  # calls `forked` in each forked child

    def run(self) -> bool:
        """Return when the node has stopped, and say whether all went well."""
        threading.Thread(target=self._watch_server, name="pyraft-server", daemon=True).start()
        try:
            node = self._import_node()
        except NotImportable as error:
            self._give_up(Outcome.NOT_IMPORTABLE, error)
            return False

        _set_signals()  # the program may have installed handlers that are meant for a worker
        # `on_signals` replaces only default handlers, so only SIGTERM stops the node.
        with on_signals(node.shutdown):
            try:
                self._start(node)
            except Exception as error:
                is_config = isinstance(error, ConfigError)
                self._give_up(Outcome.CONFIG_ERROR if is_config else Outcome.START_ERROR, error)
                return False
            self._report_and_wait(Outcome.STARTED)  # a worker hangs up once it has connected

            while not node.join(POLL_SECONDS):
                succession = self._succession
                # `hand_over` lets a successor import the program, and then stops our node. If the
                # reload is given up meanwhile, it leaves the node running, and this loop goes on.
                if succession and succession.is_due.is_set() and not node.shutdown_flag:
                    succession.hand_over(lambda: node.shutdown_flag, self._stop_node)
        return node.exit_status == 0

    def _report_and_wait(self, outcome: Outcome) -> None:
        """Send a report, and block until the launcher hangs up."""
        send_line(self._launcher, Report(outcome))
        with contextlib.suppress(OSError):
            self._launcher.recv(1)

    def _give_up(self, outcome: Outcome, error: Exception) -> None:
        self._stop_node()
        send_line(self._launcher, Report(outcome, str(error)))

    def _stop_node(self) -> None:
        if self._has_begun and self._node is not None and not self._node.join(0):
            self._node.shutdown()
            self._node.join()

    # Importing

    def _import_node(self) -> SharingHost:
        """Import the program, and return the requested node. Raises NotImportable."""
        program = self._request.program
        importing.postpone_starts(self._postpone)
        try:
            with self._files.noting_searches():
                program.import_modules()
                program.call_factory()  # the function that makes the web application, if any
                if self._node is None:
                    self._request_start(program.load_node())
        except NotImportable:
            raise
        except BaseException as error:
            place = traceback.extract_tb(error.__traceback__)[-1]
            raise NotImportable(f"{place.filename}:{place.lineno} raised {error!r}") from None
        finally:
            importing.postpone_starts(None)
            importing.imported_nodes.clear()
            self._files.end_import()
        self._files.note_links()

        node = self._node
        if node is None:
            request = self._request
            name = program.node_name or program.factory
            raise NotImportable(f"{name} does not give node {request.nid} in {request.folder}")
        if node.shutdown_flag:
            raise NotImportable("the import stops it")
        # Check that the node has the worker's settings, handlers and initial data. If the import
        # has used the node, it is too late for that: the node serves already, and its start has
        # cleared the initial data that we would compare.
        if not self._has_begun:
            program.check_node(node, node.engine.settings)
        return node

    def _request_start(self, named: object) -> None:
        """Call `start` for a program that leaves that to its web application's startup.

        If several nodes match the request, prefer `named`. That is the object from
        `--dedicated-from`, or else from the global variable in which the worker has found its node.
        If it is not among them, take the one made last.
        """
        nodes = [node for node in importing.imported_nodes if self._is_wanted(node)]
        # The caller has tested `_node` too, but `load_node` may have called `start` since then.
        if self._node is None and nodes:
            position = nodes.index(named) if named in nodes else -1
            nodes[position].start()

    def _is_wanted(self, node: SharingHost) -> bool:
        """Whether a node has the id and the folder that the worker has asked for."""
        request, settings = self._request, node.engine.settings
        # The settings may lead into a new release's folder, while the server keeps the node in its
        # first one (`pinned_folder`). Either counts.
        folders = os.path.realpath(settings.folder), folder_in_server(settings, request.server_pid)
        return node.nid == request.nid and os.path.realpath(request.folder) in folders

    def _postpone(self, node: SharingHost, start: Callable[..., None]) -> None:
        """Keep a node's real `start` for later. `node.start()` calls this during the import."""
        if self._is_wanted(node):
            self._node = node
            node.engine.settings.folder = self._request.folder
        self._starts[node] = start

        node.engine.calls.redirect(partial(self._start_for_use, node))

    def _start_for_use(self, node: SharingHost) -> RemoteEngine | None:
        """Start a node that the import uses. Return where its calls go, or None for here."""
        self._start(node)
        return node.engine.calls.elsewhere()

    def _start(self, node: SharingHost) -> None:
        """Run a node's postponed start, unless that has happened already."""
        with self._starting, self._files.outside_import():
            start = self._starts.pop(node, None)
            if start is None:
                return
            node.engine.calls.redirect(None)
            # Only the first start of the requested node gets the lock. Another node of the program,
            # or ours if the import stops and restarts it, starts in the ordinary way.
            if node is not self._node or self._has_begun:
                start()
                return

            self._has_begun = True
            request = self._request
            if self._lock_fd < 0:
                # We are a successor. Our predecessor hangs up once it has stopped its node.
                self._report_and_wait(Outcome.IMPORTED)
                if node.shutdown_flag:
                    raise StartError("it was told to stop")
                self._lock_fd = lock_folder(request.folder, request.nid)

            self._succession = Succession(node, request, self._files)
            assignment = Assignment(
                lock_fd=self._lock_fd,
                is_takeover=request.is_takeover,
                on_listening=self._stop_greeting,
                succession=self._succession,
            )
            start(assignment)

    def _stop_greeting(self) -> None:
        if self._greeter is not None:
            self._greeter.close()

    def forked(self) -> None:
        """A child that the import forks, as for a pool, must not hold the lock or run the node."""
        importing.postpone_starts(None)
        self._starting = threading.RLock()
        for node in self._starts:
            node.engine.calls.redirect(None)
        self._starts.clear()

        # The start passes the lock to a `SharedNode`, whose own `forked` releases it from then on.
        if not self._has_begun:
            forks.release(self._fds)

    # Ending

    def _watch_server(self) -> NoReturn:
        """End this process if the server ends or the import hangs. This has its own thread."""
        import_deadline = time.monotonic() + IMPORT_SECONDS_MAX
        while is_running(self._request.server_pid):
            if not self._has_begun and time.monotonic() > import_deadline:
                error = NotImportable(f"the import takes over {IMPORT_SECONDS_MAX:g} s")
                self._give_up(Outcome.NOT_IMPORTABLE, error)
                break
            time.sleep(POLL_SECONDS)

        if self._has_begun:
            self._stop_node()
            time.sleep(EXIT_SECONDS_MAX)  # as a rule, the main thread exits before that
        os._exit(1)
