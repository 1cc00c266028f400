"""Writes snapshots from a forked child, one at a time, while the parent keeps serving.

The fork happens between two log entries, so the child sees the data at exactly one index. The child
first releases the descriptors it does not need, so that it cannot keep a socket or lock alive after
the parent exits. It takes no locks and logs nothing. It leaves through `os._exit`, which does not
flush the parent's buffers a second time. Before each record, it checks that the parent is still
alive.

The child reports success or an error through a pipe. We do not rely on that alone, because a fork
hook of the user's program may start a thread there, which could write into the wrong file. So the
child leaves a temporary file, which a thread of ours verifies and renames once the child has ended.
Until then, no restart, peer or backup can find the snapshot, and nothing is deleted in its favour.

A failure is logged with its cause, such as a full disk or a key that cannot be encoded. No data are
lost: the log is kept, and the snapshot is retried later. A child that hangs (see `_runtime.fork`)
is killed, and the snapshot normally starts again at once; see `_stalled`.
"""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, BinaryIO, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._ipc.os_threads import start_job
from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.fork import detach
from pyraft_fast._runtime.forked_child import ForkedChild, open_pipe
from pyraft_fast._server.snapshots.stall_watch import StallWatch
from pyraft_fast._server.snapshots.verification import Verification
from pyraft_fast._storage.disk import FULL, Disk, opened, read_exactly, replacing_file
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import (
    Meta,
    snapshot_path,
    verify_snapshot,
    write_temporary,
)
from pyraft_fast._store.rules import JSON_VALUES, TAGGED_SCALARS
from pyraft_fast.errors import RaftException, StorageError
from pyraft_fast.future import Future

logger = get_logger(__name__)

RESULT_BYTES_MAX: Final = 64 * 1024
RETRY_SECONDS: Final = 60.0  # before the next automatic attempt after a failure
FULL_SECONDS: Final = 5.0  # retry sooner on a full disk, because a snapshot frees log space
EXIT_FULL: Final = 2  # the child's exit status if the disk is full
REAP_SECONDS: Final = 0.01  # between checks for the child's exit
STALL_SECONDS: Final = 5.0  # that a child may sleep; doubles with each that is killed in a row
RESTARTS_MAX: Final = 3  # in a row, before the waiters get an error
DONE: Final = b"ok"

Taken = Callable[[str, int, int], None]
Waiter = tuple[Future, str | None]  # the future for the path, and where to copy the file first


class SnapshotWriter:
    """Runs at most one snapshot child at a time. Loop thread only.

    `taken(path, index, term)` is called when a snapshot is verified and durable.

    A snapshot passes through `start`, `_readable` (the child's report), `_reap` (its exit),
    `_verify` and `_finish`.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, folder: str, nid: str, taken: Taken, disk: Disk
    ) -> None:
        self._loop = loop
        self._folder = folder
        self._nid = nid
        self._taken, self._disk = taken, disk
        self.target = ""  # where to write, if not among the node's snapshots
        self._child: ForkedChild[BinaryIO] | None = None
        self._verification: Verification | None = None
        self._meta: Meta | None = None
        self._path = ""
        self._result = b""  # the child's report so far
        self._is_full = False  # the last attempt found the disk full
        self._waiters: list[Waiter] = []
        self._not_before = 0.0  # after a failure, no automatic snapshot starts before this time
        self.failures = 0
        self.last_error = ""
        self.last_seconds = 0.0  # how long the last attempt took
        self.forks = self.last_fork_us = 0
        self.last_bytes = 0  # size of the newest snapshot
        self._began = 0.0
        self._watch: StallWatch | None = None
        self._stalls = 0  # children that have hung since the last success
        # Starts a new snapshot for the waiters of a child that hung. It is None if they need the
        # data of the original moment, and they then get an error.
        self._restart: Callable[[list[Waiter]], None] | None = None

    @property
    def busy(self) -> bool:
        """Whether a snapshot is being written or verified."""
        return self._child is not None or self._verification is not None

    @property
    def may_start(self) -> bool:
        """Whether an automatic snapshot may begin now."""
        return not self.busy and self._loop.time() >= self._not_before

    def start(self, meta: Meta, items: Callable[[], Iterable[object]]) -> None:
        """Fork a child that writes `items()`, which must be the data at `meta.index`."""
        if self.busy:
            return
        self._began = self._loop.time()
        self._is_full = False
        path = self.target or snapshot_path(self._folder, self._nid, int(time.time()), meta.index)
        before_ns = time.perf_counter_ns()
        try:
            child = ForkedChild(partial(_write, path, meta, items), open_pipe())
        except OSError as error:
            self._finish(f"cannot fork: {error.strerror}")
            return

        self.forks += 1
        self.last_fork_us = (time.perf_counter_ns() - before_ns) // 1000
        self._child = child
        self._meta = meta
        self._path = path
        self._result = b""

        os.set_blocking(child.channel.fileno(), False)
        self._loop.add_reader(child.channel.fileno(), self._readable, child)
        stall_seconds = STALL_SECONDS * 2**self._stalls
        self._watch = StallWatch(self._loop, child.pid, stall_seconds, self._stalled)

    def start_at(self, target: str, meta: Meta, items: Callable[[], Iterable[object]]) -> None:
        self.target = target
        self.start(meta, items)

    def allow_restart(self, restart: Callable[[list[Waiter]], None]) -> None:
        self._restart = restart

    def forbid_restart(self) -> None:
        self._restart = None

    def measure(self, path: str) -> None:
        """Record the size of the newest snapshot, which is at `path`."""
        with contextlib.suppress(OSError):
            self.last_bytes = os.path.getsize(path)

    def wait(self, waiters: list[Waiter]) -> None:
        """Resolve each future with the path once the snapshot that is starting is done."""
        self._waiters += waiters

    def _readable(self, child: ForkedChild[BinaryIO]) -> None:
        """Collect the child's report, which is DONE or an error's text, until the pipe closes."""
        try:
            data = os.read(child.channel.fileno(), RESULT_BYTES_MAX)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if data and len(self._result) < RESULT_BYTES_MAX:
            self._result += data
            return
        self._stop_listening()
        self._reap()

    def _stop_listening(self) -> None:
        if self._watch is not None:
            self._watch.cancel()
            self._watch = None
        if self._child is not None:
            self._loop.remove_reader(self._child.channel.fileno())

    def _stalled(self) -> None:
        """Kill a child that hangs, and start again if that is allowed."""
        self._kill()
        self._stalls += 1
        cause = "the writing process hung, probably on a lock of one of the program's threads"
        if self._restart is None or self._stalls > RESTARTS_MAX:
            self._finish(cause)
            return
        logger.warning("the snapshot starts again: %s", cause)
        waiters, self._waiters = self._waiters, []
        self._restart(waiters)

    def _kill(self) -> None:
        self._stop_listening()
        if self._child is not None:
            self._child.close()
            self._child = None
            self._discard()

    def _reap(self) -> None:
        """Collect the child, which has closed its pipe and is about to exit."""
        child = self._child
        if child is None:  # stopped meanwhile
            return
        if child.is_running():
            self._loop.call_later(REAP_SECONDS, self._reap)
            return
        child.close()
        self._child = None
        self._is_full = child.exit_code == EXIT_FULL
        if self._result == DONE:
            self._verify()
        elif self._result:
            self._finish(self._result.decode("utf-8", "replace"))
        else:
            self._finish(_describe_death(child.exit_code))

    def _verify(self) -> None:
        self._verification = Verification(self._loop, self._disk, self._path, self._verified)
        self._in_thread(self._verification.run)

    def _in_thread(self, job: Callable[[], None]) -> None:
        start_job(job, "pyraft-snapshot")

    def _verified(self, error: StorageError | None) -> None:
        self._verification = None
        if error is None:
            self._finish("")
        else:
            self._is_full = error.errno in FULL
            self._finish(str(error))

    def _finish(self, error: str) -> None:
        """End the attempt and answer its waiters. An empty `error` means success."""
        waiters, self._waiters = self._waiters, []
        meta, self._meta = self._meta, None
        self.last_error = error
        self.last_seconds = self._loop.time() - self._began
        if error or meta is None:
            self._discard()
            self.failures += 1
            retry_seconds = FULL_SECONDS if self._is_full else RETRY_SECONDS
            self._not_before = self._loop.time() + retry_seconds
            logger.error("snapshot failed, the log is kept: %s", error)
            fail_all(waiters, StorageError(f"snapshot failed: {error}"))
            return

        self._stalls = 0
        self.measure(self._path)
        self._taken(self._path, meta.index, meta.term)
        for future, copy_to in waiters:
            if copy_to is None:
                future.set(self._path)
            else:
                self._in_thread(partial(copy_and_answer, self._disk, self._path, copy_to, future))

    def stop(self) -> None:
        """Abandon the snapshot in progress, and notify the waiters."""
        self._kill()
        if self._verification is not None:
            self._verification.cancel()
            self._verification = None
            self._discard()
        waiters, self._waiters = self._waiters, []
        fail_all(waiters, StorageError("the node stopped before the snapshot was written"))

    def _discard(self) -> None:
        """Remove a file that is damaged, or whose child was killed, as by the OOM killer.

        Each attempt uses a new name, so these files would eventually fill the disk.
        """
        with contextlib.suppress(OSError):
            self._disk.unlink(self._path + TEMPORARY)


def _describe_death(status: int | None) -> str:
    """Explain the exit of a child that has reported nothing."""
    if status is None:
        return "the writing process ended early"
    text = f"the writing process ended with status {status}"
    if status == -signal.SIGKILL:
        return f"{text}; if memory ran out, give the node more, or lower its --maxmemory"
    return text


def fail_all(waiters: list[Waiter], error: RaftException) -> None:
    """Answer everybody with `error`."""
    for future, _ in waiters:
        future.set(error)


def copy_and_answer(disk: Disk, path: str, copy_to: str, future: Future) -> None:
    """Copy a snapshot to the path that the caller asked for. Only a verified copy gets there."""
    try:
        with opened(disk, path) as fd:
            pieces = (read_exactly(disk, fd, MIB, at) for at in range(0, disk.size(fd), MIB))
            with replacing_file(disk, copy_to, pieces) as temporary:
                verify_snapshot(temporary, disk)
    except StorageError as error:
        future.set(error)
    except OSError as error:
        future.set(StorageError(f"snapshot {path} cannot be copied to {copy_to}: {error.strerror}"))
    else:
        future.set(copy_to)


def _write(path: str, meta: Meta, items: Callable[[], Iterable[Any]], pipe: BinaryIO) -> int:
    """The child: write the snapshot, report through the pipe, and return the exit status."""
    detach(pipe.fileno())
    # The program's signal handlers must not run here. Ctrl-C reaches the whole process group, and
    # is left to the parent.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)

    status = 1
    try:
        write_at_level(path, meta, items())
    except RaftException as error:
        report = str(error).encode("utf-8", "replace")
        if isinstance(error, StorageError) and error.errno in FULL:
            status = EXIT_FULL
    except Exception as error:
        report = f"{type(error).__name__}: {error}".encode("utf-8", "replace")
    else:
        report = DONE
        status = 0

    pipe.write(report[:RESULT_BYTES_MAX])
    pipe.flush()
    return status


def write_at_level(path: str, meta: Meta, items: Iterable[Any]) -> None:
    """Write the temporary file, and fail on a value that the level has reported as unstorable.

    A snapshot does not say which values were reported. So the rest of an old log would have other
    results if it were replayed from a snapshot that holds such a value, like half an emoji.
    """
    begin_entry(meta.level if meta.level >= JSON_VALUES else TAGGED_SCALARS)
    try:
        write_temporary(path, meta, items, check_abort=parent_watch())
    finally:
        end_entry()


def parent_watch() -> Callable[[], None]:
    """Return a check that exits this process if its parent has died."""
    parent = os.getppid()

    def check_abort() -> None:
        if os.getppid() != parent:
            os._exit(1)

    return check_abort
