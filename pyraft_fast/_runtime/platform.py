"""Every call of the Python code that only Linux has, and its replacement on other systems.

The build decides which ones run; see ext/platform/platform.h. Other modules may read files in /proc
only if they can do without them.

The checks of `sys.platform` beside `IS_LINUX` are for mypy, which also reads this code as on macOS.
"""

import contextlib
import errno
import fcntl
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Final, NamedTuple
lazy import ctypes

from pyraft_fast._native._system import IS_LINUX as IS_LINUX
from pyraft_fast._native._system import STEADY_CLOCK

DESCRIPTORS: Final = "/proc/self/fd" if IS_LINUX else "/dev/fd"  # has an entry for each open one
NO_SIGPIPE: Final = socket.MSG_NOSIGNAL if IS_LINUX else 0  # Python ignores it, as a rule
PR_SET_PDEATHSIG: Final = 1
PF_FORKNOEXEC: Final = 0x40
TCP_NOTSENT_LOWAT: Final = 25  # the Python builds that uv installs may lack it
F_FULLFSYNC: Final = 51  # of macOS
POLL_SECONDS: Final = 0.1

# A monotonic clock that keeps running during suspend, as leases do.
steady_seconds: Final = partial(time.clock_gettime, STEADY_CLOCK)


def sync_fully(fd: int) -> None:
    """Make a file or folder durable on macOS, where fsync leaves it in the drive's cache.

    Some file systems, such as network shares, have only fsync.
    """
    try:
        fcntl.fcntl(fd, F_FULLFSYNC)
    except OSError as error:
        if error.errno not in (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY):
            raise  # a second sync could hide lost data
        os.fsync(fd)


if sys.platform == "darwin":
    TCP_KEEPIDLE = socket.TCP_KEEPALIVE
    sync_file = sync_fully

    def peer_of(connection: socket.socket) -> tuple[int, int]:
        """The pid and the uid at the other end of a Unix socket."""
        sol_local, local_peercred, local_peerpid, xucred_bytes = 0, 1, 2, 76  # from sys/un.h
        xucred = connection.getsockopt(sol_local, local_peercred, xucred_bytes)
        return connection.getsockopt(sol_local, local_peerpid), struct.unpack_from("II", xucred)[1]

else:
    TCP_KEEPIDLE = socket.TCP_KEEPIDLE
    sync_file = os.fsync

    def peer_of(connection: socket.socket) -> tuple[int, int]:
        """The pid and the uid at the other end of a Unix socket."""
        ucred = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("iII"))
        return struct.unpack_from("iI", ucred)


if sys.platform == "linux" and IS_LINUX:
    sync_data = os.fdatasync
else:
    sync_data = sync_file


def open_uncached(path: str) -> int:
    """Open a file for direct writes. Raises OSError, also if they are not supported."""
    if sys.platform == "linux" and IS_LINUX:
        return os.open(path, os.O_WRONLY | os.O_DIRECT | os.O_CLOEXEC)
    raise OSError(errno.EOPNOTSUPP, "direct I/O needs Linux")


def allocate(fd: int, size_bytes: int) -> None:
    """Reserve a file's blocks without writing them. Raises OSError, also if it is unsupported."""
    if sys.platform == "linux" and IS_LINUX:
        os.posix_fallocate(fd, 0, size_bytes)
    else:
        raise OSError(errno.EOPNOTSUPP, "reserving blocks needs Linux")


def limit_send_queue(sock: socket.socket, unacknowledged_ms: int, unsent_bytes: int) -> None:
    """Close `sock` when its data go unacknowledged that long, and keep its kernel queue short."""
    if sys.platform == "linux" and IS_LINUX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, unacknowledged_ms)
        sock.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, unsent_bytes)
    else:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, unsent_bytes)


def cork(sock: socket.socket) -> None:
    """Hold back a partial packet until `sock` is closed, if the system can."""
    if sys.platform == "linux" and IS_LINUX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)


@contextlib.contextmanager
def short_path(folder: str, name: str) -> Iterator[str]:
    """A path to a Unix socket that is short enough, however long the folder's is."""
    with contextlib.ExitStack() as undo:
        if sys.platform == "linux" and IS_LINUX:
            undo.callback(os.close, fd := os.open(folder, os.O_PATH | os.O_DIRECTORY))
            link = f"{DESCRIPTORS}/{fd}"
        else:
            os.symlink(os.path.abspath(folder), link := f"/tmp/pyraft-{os.urandom(8).hex()}")
            undo.callback(os.unlink, link)
        yield f"{link}/{name}"


def has_default_policy() -> bool:
    """Whether the scheduling policy is ours to change. One that the user chose is left alone."""
    if sys.platform == "linux" and IS_LINUX:
        with contextlib.suppress(OSError):
            return os.sched_getscheduler(0) == os.SCHED_OTHER
    return False


def set_batch(is_batch: bool) -> None:
    """As a batch, this process does not preempt others when it wakes. An idle CPU runs it at once.

    This applies to all its threads, and those started later inherit it. Ask `has_default_policy`.
    """
    if sys.platform != "linux":
        return
    policy = os.SCHED_BATCH if is_batch else os.SCHED_OTHER
    try:
        threads = [int(name) for name in os.listdir("/proc/self/task")]
    except OSError:  # /proc is not mounted, or every descriptor is in use
        threads = [0]
    for thread in threads:
        with contextlib.suppress(OSError):  # it has ended, or a sandbox forbids the call
            os.sched_setscheduler(thread, policy, os.sched_param(0))


class ProcessInfo(NamedTuple):
    """What the system says about a process."""

    parent: int
    session: int
    is_fork: bool  # known to have been forked without exec
    command: bytes


def describe_process(pid: int) -> ProcessInfo:
    """Raises OSError if the process has ended, or is hidden from us."""
    if not IS_LINUX:
        words = ["ps", "-ww", "-o", "ppid=", "-o", "args=", "-p", str(pid)]
        if not (found := subprocess.run(words, capture_output=True).stdout.split()):
            raise ProcessLookupError(pid)
        return ProcessInfo(int(found[0]), os.getsid(pid), False, b" ".join(found[1:]))
    with open(f"/proc/{pid}/stat", "rb") as stat, open(f"/proc/{pid}/cmdline", "rb") as command:
        _, parent, _, session, _, _, flags, *_ = stat.read().rpartition(b")")[2].split()
        is_fork = bool(int(flags) & PF_FORKNOEXEC)
        return ProcessInfo(int(parent), int(session), is_fork, command.read())


def start_of(pid: int) -> bytes:
    """A text that tells a process from all earlier ones with its pid. Raises OSError."""
    if not IS_LINUX:
        return subprocess.run(["ps", "-o", "lstart=", "-p", str(pid)], capture_output=True).stdout
    with open(f"/proc/{pid}/stat", "rb") as stat:
        ticks_since_boot = stat.read().rpartition(b")")[2].split()[19]
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id", "rb") as boot:
        return boot.read() + ticks_since_boot
    return ticks_since_boot


def is_running(pid: int) -> bool:
    """Whether any process has this pid. On Linux, one that only waits to be reaped has ended."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:  # it belongs to another user
        pass
    with contextlib.suppress(OSError), open(f"/proc/{pid}/stat", "rb") as stat:
        return stat.read().rpartition(b")")[2].split()[:1] != [b"Z"]
    return True


def has_exited(process: subprocess.Popen[bytes]) -> bool:
    """Whether a child has exited. On Linux, its pid stays reserved until it is waited for."""
    if sys.platform == "linux" and IS_LINUX:
        return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    return process.poll() is not None


def take_signal(blocked: set[signal.Signals], seconds: float) -> int | None:
    """Wait at most `seconds` for one of these signals. It may return None early."""
    if sys.platform == "linux" and IS_LINUX:
        caught = signal.sigtimedwait(blocked, seconds)
        return None if caught is None else caught.si_signo
    time.sleep(min(seconds, POLL_SECONDS))
    return signal.sigwait(blocked) if signal.sigpending() & blocked else None


def signal_when_orphaned(number: int) -> Callable[[], object]:
    """A `preexec_fn` that makes the child get this signal when our process dies."""
    if not IS_LINUX:
        return partial(_fork_watcher, _pipe_to_children()[0], number)
    return partial(ctypes.CDLL(None).prctl, PR_SET_PDEATHSIG, number)


_pipe_to_children: Final = cache(os.pipe)  # we write nothing, and our end closes when we die


def _fork_watcher(pipe: int, number: int) -> None:
    child = os.getpid()
    if os.fork():
        return
    try:
        os.dup2(pipe, 0)
        os.closerange(1, max(map(int, os.listdir(DESCRIPTORS))) + 1)
        while os.getppid() == child:
            if select.select([0], [], [], POLL_SECONDS)[0]:
                os.kill(child, number)
                break
    finally:
        os._exit(0)
