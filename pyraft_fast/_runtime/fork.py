"""Forks a child that works on a copy of the node's memory while the node keeps serving.

The process belongs to the user's program, so whatever goes wrong must cost only the child.

`os.fork` runs the fork handler of every C library, with the GIL held. That of numpy's OpenBLAS
waits for its threads, and never returns if one of them is at work. So we run none of these
handlers. The price is that malloc's are skipped too: a child inherits the locks that other threads
held at that moment, and nobody releases them. A new child therefore shows that it can run, and is
replaced if it falls asleep instead. Callers limit how long it may hang later.
"""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from pyraft_fast._native._forking import bare_fork, probe_malloc, wait_readable
from pyraft_fast._runtime.platform import DESCRIPTORS, has_default_policy, set_batch

NICENESS: Final = 5  # gives the child about a third of a contended CPU
START_SECONDS_MAX: Final = 1.0  # to keep trying, and to wait for one child; nobody is served
ASLEEP_SECONDS_MAX: Final = 0.01  # for the first child; the tenth gets ten times as long
POLL_MS: Final = 2
OOM_SCORE: Final = "/proc/self/oom_score_adj"
OOM_SCORE_MAX: Final = b"1000"
STDERR: Final = 2
PROBED_DESCRIPTORS_MAX: Final = 1 << 16  # without /proc; a container's own limit can be a billion


def fork() -> int:
    """Fork a child that runs only our own code. Returns its pid, or 0 in the child.

    The child's garbage collector is off, since a collection would copy every page that it marks.
    On Linux, the child is killed when the calling thread ends. Raises OSError.
    """
    return _fork_checked(partial(probe_malloc, False))


def fork_for_program() -> int:
    """Like `fork`, for a child that runs the program's code.

    That code may free what any thread has allocated, and would be blamed if it hung there. So this
    child tries all of malloc's locks, which takes longer.
    """
    from pyraft_fast._runtime.thread_pools import use_one_thread  # ctypes is slow to import

    pid = _fork_checked(partial(probe_malloc, True))
    if pid == 0:
        try:
            use_one_thread()
        except BaseException:
            os._exit(1)
    return pid


def _set_oom_score(score: bytes) -> None:
    with contextlib.suppress(OSError), open(OOM_SCORE, "wb", 0) as file:
        file.write(score)


def _fork_checked(probe: Callable[[], None]) -> int:
    """Fork until a child gets through `probe`. All attempts see the same data."""
    deadline = time.monotonic() + START_SECONDS_MAX
    patience_seconds = ASLEEP_SECONDS_MAX
    while time.monotonic() < deadline:
        pid = _attempt(probe, patience_seconds)
        if pid is not None:
            return pid
        patience_seconds += ASLEEP_SECONDS_MAX
    # A Python hook of the program may just sleep for a while, or the lock may not be needed.
    return _fork_expendable(lambda: None)


def _attempt(probe: Callable[[], None], patience_seconds: float) -> int | None:
    """Fork once. Returns None if the child hung, and has been killed before it did any work."""
    with contextlib.ExitStack() as pipes:
        ready_reader, ready_writer = _open_pipe(pipes)
        go_reader, go_writer = _open_pipe(pipes)

        def report_and_wait() -> None:
            probe()
            os.write(ready_writer, b".")
            os.dup2(go_reader, go_writer)  # so that the pipe ends if the parent dies
            if not os.read(go_reader, 1):
                os._exit(1)

        pid = _fork_expendable(report_and_wait)
        if pid == 0:
            return 0
        if _hangs(pid, ready_reader, patience_seconds):
            _kill_and_reap(pid)
            return None
        os.write(go_writer, b".")
        return pid


def _open_pipe(pipes: contextlib.ExitStack) -> tuple[int, int]:
    reader, writer = os.pipe()
    pipes.callback(os.close, reader)
    pipes.callback(os.close, writer)
    return reader, writer


def _fork_expendable(prepare: Callable[[], None]) -> int:
    """Fork a child that the kernel kills first when memory runs out, and call `prepare` in it."""
    parent = os.getpid()
    try:
        pid = bare_fork()
        if pid == 0:
            _set_oom_score(OOM_SCORE_MAX)
            prepare()
    except BaseException:
        if os.getpid() != parent:  # or it would go on as a copy of the node
            os._exit(1)
        raise
    return pid


def _hangs(pid: int, ready_reader: int, patience_seconds: float) -> bool:
    """Wait for a new child's report. One that is merely slow, or has died, does not hang."""
    meter = SleepMeter(pid)
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline and not wait_readable(ready_reader, POLL_MS):
        if meter.seconds() >= patience_seconds:
            return True
    return False


class SleepMeter:
    """Measures how long a process has been asleep, as on a lock, by looking at it now and then.

    Waiting for a processor or for the disk does not count. Without /proc, nothing does.
    """

    def __init__(self, pid: int) -> None:
        self._path = f"/proc/{pid}/task/{pid}/stat"  # without threads that a hook has started
        self._ticks: int | None = None
        self._since = 0.0

    def reset(self) -> None:
        """Forget the earlier looks."""
        self._ticks = None

    def seconds(self) -> float:
        """Look again. Returns for how long every look has found it asleep, with no CPU used."""
        ticks = self._cpu_ticks_if_asleep()
        now = time.monotonic()
        if ticks is None or ticks != self._ticks:
            self._ticks, self._since = ticks, now
        return now - self._since

    def _cpu_ticks_if_asleep(self) -> int | None:
        try:
            with open(self._path, "rb", 0) as stat:
                fields = stat.read().rpartition(b")")[2].split()
        except OSError:
            return None
        if fields[:1] != [b"S"]:
            return None
        user_ticks, system_ticks = fields[11:13]
        return int(user_ticks) + int(system_ticks)


def _kill_and_reap(pid: int) -> None:
    """End a child, and wait until it is gone."""
    with contextlib.suppress(ProcessLookupError, ChildProcessError):  # the program may reap it
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def detach(kept: int) -> None:
    """Call this first in a child. It lowers its priority, and lets go of all files but `kept`."""
    with contextlib.suppress(OSError):
        os.nice(NICENESS)
    if has_default_policy():
        set_batch(True)
    signal.set_wakeup_fd(-1)
    release_all_but(kept)


def release_all_but(kept: int) -> None:
    """Point every descriptor at /dev/null, except `kept` and the three standard ones.

    Closing them would free their numbers, which the program's objects still use. If its log is
    descriptor 3, a snapshot would get that number. A thread that a fork hook has started, such as
    OpenTelemetry's metric reader, would then log into the snapshot.
    """
    null = os.open(os.devnull, os.O_RDWR)
    while null <= STDERR:  # the program has closed a standard stream, but may still print
        null = os.dup(null)
    for fd in _possible_descriptors():
        if fd > STDERR and fd not in (kept, null):
            with contextlib.suppress(OSError):  # it is not open
                os.dup2(null, fd, inheritable=os.get_inheritable(fd))
    os.close(null)


def _possible_descriptors() -> Iterable[int]:
    try:
        return [int(name) for name in os.listdir(DESCRIPTORS)]
    except OSError:  # /proc is not mounted, or every descriptor is in use
        return range(PROBED_DESCRIPTORS_MAX)
