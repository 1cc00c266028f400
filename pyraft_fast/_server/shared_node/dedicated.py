"""Starts the process in which a node with `dedicated=True` runs; see `dedicated_main`.

It is a new interpreter. A fork would inherit the worker's half-finished imports, the state of its
random generators, and the locks of its threads.

The launching process sends a `Request` over a socket pair, and gets a `Report`. Each is a line of
JSON. There are two cases:

- A worker has won the folder's lock. The new process inherits that lock and the listening control
  socket, and reports STARTED when the node runs.
- A dedicated process starts its successor (see `succession`), and keeps the lock for now. The
  successor reports IMPORTED, and takes the lock once its predecessor hangs up.
"""

import contextlib
import enum
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from pyraft_fast._ipc.boot import PATH_VARIABLE
from pyraft_fast._ipc.spawn import above_stdio, interpreter, interpreter_flags
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._runtime.platform import NO_SIGPIPE
from pyraft_fast._server.shared_node.code_stamp import CodeStamp
from pyraft_fast._server.shared_node.program import NotImportable, Program
from pyraft_fast.errors import ConfigError, StartError

POLL_SECONDS: Final = 0.1
END_SECONDS_MAX: Final = 10.0  # for a process that is not needed, before it is killed
READ_BYTES: Final = 64 * 1024
# The new process needs the worker's `sys.path` before it can import pyraft_fast.
# After a reload it may run the previous or the next release, which must both have this module.
SCRIPT: Final = (
    f"import os, sys; sys.path[:] = os.environ.pop({PATH_VARIABLE!r}).split(os.pathsep); "
    "from pyraft_fast._server.shared_node.dedicated_main import main; main()"
)


class Interpreter(NamedTuple):
    """A worker's Python command, `sys.path` and environment, for the new process to copy."""

    command: list[str]
    path: list[str]
    environment: dict[str, str]
    directory: str | None

    @classmethod
    def current(cls) -> Interpreter:
        command = [interpreter(), *interpreter_flags()]
        command += ["-O"] * sys.flags.optimize
        command += [f"-W{option}" for option in sys.warnoptions]
        return cls(command, [*map(str, sys.path)], dict(os.environ), _working_directory())


class Request(NamedTuple):
    """A worker's description of its program and node, from which a dedicated process starts."""

    program: Program  # which modules to import, and where the node is in them
    code: CodeStamp  # the versions of the worker's source files
    interpreter: Interpreter
    argv: list[str]
    folder: str
    nid: str
    server_pid: int
    sender_pid: int
    # Another process of this server has run the node before. A worker sets this when it launches a
    # process, and a successor keeps the default.
    is_takeover: bool = True
    process_variables: Sequence[str] = ()  # environment variables that differ from worker to worker

    @classmethod
    def decode(cls, line: bytes | str) -> Request:
        program, code, python, *others = json.loads(line)
        return cls(Program(*program), CodeStamp(*code), Interpreter(*python), *others)


class Outcome(enum.IntEnum):
    """How far the new process has come."""

    STARTED = 0
    NOT_IMPORTABLE = 1
    CONFIG_ERROR = 2
    START_ERROR = 3
    IMPORTED = 4


ERRORS: Final[dict[Outcome, type[Exception]]] = {
    Outcome.NOT_IMPORTABLE: NotImportable,
    Outcome.CONFIG_ERROR: ConfigError,
    Outcome.START_ERROR: StartError,
}


class Report(NamedTuple):
    """The answer to a `Request`."""

    outcome: Outcome
    reason: str = ""


def send_line(connection: socket.socket, message: Request | Report) -> None:
    """Send a message, unless the other process has ended."""
    with contextlib.suppress(OSError):
        connection.sendall(json.dumps(message).encode() + b"\n", NO_SIGPIPE)


class Launch:
    """Starts a dedicated process, and follows its start. Raises StartError.

    `fds` are the lock and the control socket, or empty for a successor. After its report, the
    process waits for `close`. So it cannot be replaced before its launcher has connected to it.
    """

    def __init__(self, request: Request, fds: Sequence[int] = ()) -> None:
        self._socket, theirs = socket.socketpair()
        try:
            with theirs:
                self._process = _execute(request.interpreter, [theirs.fileno(), *fds])
        except OSError as error:
            self.close()
            raise StartError(f"cannot start a process for the node: {error}") from None

        # This thread sets `returncode` when the process ends, and leaves no zombie behind.
        threading.Thread(target=self._process.wait, name="pyraft-reaper", daemon=True).start()
        self._socket.settimeout(None)  # the program may have set a default timeout for sockets
        send_line(self._socket, request)
        self._socket.settimeout(POLL_SECONDS)

    def wait_for_report(self, is_cancelled: Callable[[], bool]) -> bool:
        """Return True when the process reports success, or False if the wait is cancelled.

        If it fails, wait until it has ended, and raise NotImportable, ConfigError or StartError.
        """
        line = b""
        while not line.endswith(b"\n"):
            if is_cancelled():
                return False

            # The socket may stay open after the process has died, if its children have copies. We
            # look before `recv`, so that we still read a report that was sent just before the end.
            has_ended = self._process.returncode is not None
            try:
                data = self._socket.recv(READ_BYTES)
            except TimeoutError:
                if not has_ended:
                    continue
                data = b""
            except ConnectionError:
                data = b""
            if not data:
                self._wait_ended()
                raise StartError("the node's process ended while it started")
            line += data

        report = Report(*json.loads(line))
        if report.outcome in ERRORS:
            self._wait_ended()
            raise ERRORS[report.outcome](report.reason)
        return True

    def stop(self) -> None:
        # Signal it before hanging up, because a hangup tells a successor to start the node.
        self._process.terminate()
        self.close()
        self._wait_ended()

    def _wait_ended(self) -> None:
        """Wait until the process has ended, and kill it if that takes too long.

        It may have inherited our lock. If we went on while it lives, both of us would hold the
        lock, and could run the node at once.
        """
        try:
            self._process.wait(END_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def close(self) -> None:
        """Hang up, which lets the process go on by itself."""
        with self._socket, contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)  # a forked worker may have a copy


def _working_directory() -> str | None:
    try:
        return os.getcwd()
    except OSError:  # it was deleted
        return None


def _execute(python: Interpreter, fds: list[int]) -> subprocess.Popen[bytes]:
    # If we are in the right directory, let the child inherit it. A server that has changed its user
    # may lack the permission to enter it again.
    directory = None if python.directory == _working_directory() else python.directory
    with contextlib.ExitStack() as lent:
        # Descriptors 0 to 2 would be taken for the child's standard streams, so pass copies of
        # those.
        shared = [above_stdio(fd, lent) for fd in fds]
        return subprocess.Popen(
            [*python.command, "-c", SCRIPT, *map(str, shared)],
            stdin=None if is_under_dev() else subprocess.DEVNULL,  # for a debugger
            cwd=directory,
            env={**python.environment, PATH_VARIABLE: os.pathsep.join(python.path)},
            pass_fds=shared,
        )
