"""Start the consensus process, and set up both ends of its connection to the serving process.

The child is exec'd rather than just forked, because the user's program may have threads and need
not guard its main module. It inherits exactly seven descriptors: the pipe, the ring, the mailbox,
two wakeups, the listening peer socket and the folder's lock. It runs in its own session, so Ctrl-C
reaches only the user's program, which then shuts it down cleanly. Each side holds one end of the
pipe, and notices the other's death when it closes.

`boot` controls what the child can import. This module chooses the interpreter flags and environment
variables that it inherits: those for locating files and debugging, but none that could stop it or
make it import other code.
"""

import contextlib
import errno
import fcntl
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import msgpack  # type: ignore[import-untyped, unused-ignore]
import msgspec

from pyraft_fast._base.limits import MIB, RING_BYTES
from pyraft_fast._ipc import boot
from pyraft_fast._ipc.os_threads import popen
from pyraft_fast._ipc.ring import Ring, make_wakeup
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast.errors import ConfigError, StartError

CONSENSUS_MODULE: Final = "pyraft_fast._consensus"
PIPE_BUFFER_BYTES: Final = 1 * MIB  # asked for; the kernel may grant less
OPTIONS: Final = (
    "--pipe", "--ring", "--mailbox", "--to-serving", "--to-consensus", "--listen", "--lock",
)  # fmt: skip
XOPTIONS_KEPT: Final = (
    "dev", "faulthandler", "frozen_modules", "gil", "int_max_str_digits", "no_debug_ranges",
    "pycache_prefix", "utf8",
)  # fmt: skip
# The import path is passed separately, and warnings turned into errors must not stop the child.
VARIABLES_DROPPED: Final = (
    "PYTHONPATH", "PYTHONSTARTUP", "PYTHONINSPECT", "PYTHONWARNINGS", "PYTHONVERBOSE",
    "PYTHONDEBUG", "PYTHONPROFILEIMPORTTIME",
)  # fmt: skip
# Messages and records can be many megabytes, so let malloc use huge pages.
# (ext/include/huge_pages.h does the same in the user's process.) The user's own tunables come after
# ours.
TUNABLES_VARIABLE: Final = "GLIBC_TUNABLES"
HUGE_PAGES: Final = "glibc.malloc.hugetlb=1"


class Child:
    """The serving process's handle on the consensus process.

    `pipe` is a non-blocking socket. `to_serving` is the wakeup to wait for, and `to_consensus` the
    one to signal. The handle owns everything except the descriptors passed to
    `start_child`. The caller must `close` it, which also kills and reaps the process.
    """

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        pipe: socket.socket,
        ring: Ring,
        mailbox: Mailbox,
        to_serving: int,
        to_consensus: int,
    ) -> None:
        self._process = process
        self._wakeups = [to_serving, to_consensus]
        self.pipe = pipe
        self.ring = ring
        self.mailbox = mailbox
        self.to_serving = to_serving
        self.to_consensus = to_consensus

    @property
    def pid(self) -> int:
        """Its process id."""
        return self._process.pid

    def poll(self) -> int | None:
        """Its exit status, -N if signal N ended it; None while it runs. Does not wait."""
        return self._process.poll()

    def wait(self, seconds: float | None = None) -> int:
        """Wait for it to exit and return its status. Raises TimeoutError after `seconds`."""
        try:
            return self._process.wait(seconds)
        except subprocess.TimeoutExpired as error:
            raise TimeoutError(f"process {self.pid} still runs after {seconds} s") from error

    def kill(self) -> None:
        """Kill it with SIGKILL and reap it. Does nothing if it has already exited."""
        self._process.kill()
        self._process.wait()

    def how(self) -> str:
        """Describe how it exited, for a log message."""
        status = self.poll()
        return "it still runs" if status is None else describe_exit(status)

    def close(self) -> None:
        """Kill it if it is running, and close all connections. Views into the ring stay valid."""
        if self._process.poll() is None:
            self.kill()
        self.pipe.close()
        self.ring.close()
        self.mailbox.close()
        while self._wakeups:
            os.close(self._wakeups.pop())


def describe_exit(status: int) -> str:
    """An exit status, or -N for signal N, as text."""
    if status >= 0:
        return f"exit status {status}"
    with contextlib.suppress(ValueError):
        return f"signal {signal.Signals(-status).name}"
    return f"signal {-status}"


class PeerListener(socket.socket):
    """The peer port. A connection that fails before it is accepted concerns only itself."""

    def accept(self) -> tuple[socket.socket, Any]:
        try:
            return super().accept()
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM):
                raise  # asyncio pauses for a second
            raise BlockingIOError from error


class Ends(NamedTuple):
    """The child's ends of the connections, as named on its command line."""

    pipe: socket.socket
    ring: Ring
    mailbox: Mailbox
    to_serving: int
    to_consensus: int
    listener: socket.socket
    lock_fd: int


def start_child(
    listen_fd: int,
    lock_fd: int,
    *,
    ring_bytes: int = RING_BYTES,
    module: str = CONSENSUS_MODULE,
) -> Child:
    """Start the consensus process. It shares `listen_fd` and `lock_fd`, which the caller keeps.

    Tests may run another `module`. Raises StartError if the interpreter's path is unknown, and
    OSError if the system refuses.
    """
    with contextlib.ExitStack() as undo:
        pipe, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
        undo.callback(pipe.close)
        for end in (pipe, theirs):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, PIPE_BUFFER_BYTES)
            end.setblocking(False)

        ring = Ring.create(ring_bytes)
        undo.callback(ring.close)
        mailbox = Mailbox.create()
        undo.callback(mailbox.close)

        to_serving = make_wakeup()
        undo.callback(os.close, to_serving)
        to_consensus = make_wakeup()
        undo.callback(os.close, to_consensus)

        # Our copy of the child's end must be closed, or the pipe would stay open when it dies.
        with theirs, contextlib.ExitStack() as lent:
            ours = (theirs.fileno(), ring.fd, mailbox.fd, to_serving, to_consensus)
            shared = [above_stdio(fd, lent) for fd in (*ours, listen_fd, lock_fd)]
            process = _execute(module, shared)
        undo.pop_all()
    return Child(process, pipe, ring, mailbox, to_serving, to_consensus)


def _execute(module: str, fds: Sequence[int]) -> subprocess.Popen[bytes]:
    command = [interpreter(), *interpreter_flags(), os.path.abspath(boot.__file__), module]
    for option, fd in zip(OPTIONS, fds, strict=True):
        command += [option, str(fd)]
    return popen()(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,  # the user's program may write data there
        stderr=None if is_open(2) else subprocess.DEVNULL,
        env=child_environment(),
        pass_fds=fds,
        close_fds=True,
        start_new_session=True,
    )


def is_open(fd: int) -> bool:
    """Whether this process has the descriptor. A daemon may lack its standard streams."""
    try:
        os.fstat(fd)
    except OSError:
        return False
    return True


def above_stdio(fd: int, lent: contextlib.ExitStack) -> int:
    """Return `fd`, or a copy if it is 0, 1 or 2, as happens without standard streams."""
    if fd > 2:
        return fd
    copy = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 3)
    lent.callback(os.close, copy)
    return copy


def interpreter() -> str:
    """The path of this Python. In a host such as uWSGI, `sys.executable` names the host instead.

    Raises StartError if there is none.
    """
    if "python" in os.path.basename(sys.executable or "").lower():
        return sys.executable
    name = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for prefix in (sys.prefix, sys.base_prefix):
        if os.access(path := os.path.join(prefix, "bin", name), os.X_OK):
            return path
    if not sys.executable:
        raise StartError(f"cannot find the Python interpreter; set sys.executable to {name}'s path")
    return sys.executable  # it may just have another name


def interpreter_flags() -> list[str]:
    """The flags for the child: how this interpreter finds its files and shows errors."""
    flags: list[str] = []
    if sys.flags.isolated:
        flags.append("-I")
    else:
        flags += ["-E"] if sys.flags.ignore_environment else []
        flags += ["-s"] if sys.flags.no_user_site else []
    flags += ["-S"] if sys.flags.no_site else []
    flags += ["-B"] if sys.flags.dont_write_bytecode else []
    for name, value in sys._xoptions.items():
        if name in XOPTIONS_KEPT:
            flags += ["-X", name if value is True else f"{name}={value}"]
    return flags


def child_environment() -> dict[str, str]:
    """Our environment, minus the variables that would change which code the child runs."""
    environment = {k: v for k, v in os.environ.items() if k not in VARIABLES_DROPPED}
    folders = [folder for folder in sys.path if os.path.isabs(folder)]
    # The child needs these packages too, and we may have found them through a relative path.
    folders += [
        os.path.dirname(os.path.abspath(package.__path__[0])) for package in (msgpack, msgspec)
    ]
    environment[boot.PATH_VARIABLE] = os.pathsep.join(folders)
    own = environment.get(TUNABLES_VARIABLE)
    environment[TUNABLES_VARIABLE] = f"{HUGE_PAGES}:{own}" if own else HUGE_PAGES
    return environment


def take_ends(arguments: Sequence[str]) -> Ends:
    """In the child, adopt the descriptors named in `arguments` and mark them close-on-exec.

    Raises ConfigError for malformed arguments, and OSError or InvariantError if a descriptor is not
    what it should be.
    """
    named = dict(zip(arguments[::2], arguments[1::2], strict=False))
    if len(arguments) != 2 * len(OPTIONS) or sorted(named) != sorted(OPTIONS):
        raise ConfigError("this process is started by a node, with " + " FD ".join(OPTIONS) + " FD")
    try:
        fds = [int(named[option]) for option in OPTIONS]
    except ValueError:
        raise ConfigError(f"descriptors are numbers, not {list(named.values())}") from None

    for fd in fds:
        os.set_inheritable(fd, False)
    pipe_fd, ring_fd, mailbox_fd, to_serving, to_consensus, listen_fd, lock_fd = fds

    ring = Ring.attach(ring_fd)
    os.close(ring_fd)
    mailbox = Mailbox.attach(mailbox_fd)
    os.close(mailbox_fd)

    pipe = socket.socket(fileno=pipe_fd)
    listener = PeerListener(fileno=listen_fd)
    pipe.setblocking(False)
    listener.setblocking(False)
    return Ends(pipe, ring, mailbox, to_serving, to_consensus, listener, lock_fd)
