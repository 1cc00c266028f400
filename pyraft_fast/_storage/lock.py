"""The lock that a process must hold to write a node's files.

It is an flock, so the kernel releases it when its last holder exits. The pid in the file is used
only in error messages.
"""

import contextlib
import errno
import fcntl
import os
import time
from collections.abc import Iterator
from typing import Final

from pyraft_fast._storage.names import NodeFile, nids
from pyraft_fast.errors import StartError

LOCK_SECONDS: Final = 2.0  # how long to wait for a stopping node to release its folder
LOCK_POLL_SECONDS: Final = 0.05
ELSEWHERE: Final = "stop it, or use another folder or node id"


def lock_folder(
    folder: str,
    nid: str,
    seconds: float = LOCK_SECONDS,
    *,
    advice: str = ELSEWHERE,
    traceless: bool = False,
) -> int:
    """Lock a node's files and return the descriptor that holds the lock.

    With `traceless`, the folder is left unchanged, and -1 is returned if it has no lock file. The
    lock is then a shared one, which also keeps nodes out: on NFS, an exclusive lock needs a file
    that is open for writing.
    Raises StartError with the folder, the holder's pid if known, and `advice`.
    """
    path = NodeFile.LOCK.path(folder, nid)
    try:
        fd = os.open(path, os.O_RDONLY if traceless else os.O_RDWR | os.O_CREAT, 0o644)
    except FileNotFoundError as error:
        if traceless and os.path.isdir(folder):
            return -1
        raise StartError(f"cannot open {path}: {error.strerror}") from None
    except OSError as error:
        raise StartError(f"cannot open {path}: {error.strerror}") from None

    deadline = time.monotonic() + seconds
    while True:
        try:
            fcntl.flock(fd, (fcntl.LOCK_SH if traceless else fcntl.LOCK_EX) | fcntl.LOCK_NB)
            break
        except OSError as error:
            if error.errno not in (errno.EWOULDBLOCK, errno.EACCES):
                os.close(fd)
                raise StartError(f"cannot lock {path}: {error.strerror}") from None
            if time.monotonic() >= deadline:
                holder = os.pread(fd, 32, 0).decode("ascii", "replace").strip()
                os.close(fd)
                is_known = holder.isdigit() and _exists(int(holder))  # a child may outlive it
                who = f"process {holder}" if is_known else f"another process (see `fuser {path}`)"
                raise StartError(
                    f"folder {folder} is in use by node {nid} in {who}; {advice}"
                ) from None
        time.sleep(LOCK_POLL_SECONDS)

    if not traceless:
        record_holder(fd)
    return fd


@contextlib.contextmanager
def locked_if_free(folder: str, nid: str) -> Iterator[bool]:
    """Hold the lock within the block if it can be had at once, and yield whether it could."""
    with contextlib.ExitStack() as stack:
        try:
            stack.callback(os.close, lock_folder(folder, nid, 0.0))
            is_locked = True
        except StartError:
            is_locked = False
        yield is_locked


def record_holder(fd: int) -> None:
    """Write our pid into the lock file."""
    with contextlib.suppress(OSError):  # the pid is only informational
        os.ftruncate(fd, 0)
        os.pwrite(fd, f"{os.getpid()}\n".encode("ascii"), 0)


def is_in_use(folder: str, nid: str) -> bool:
    """Whether a running node holds these files."""
    try:
        lock = lock_folder(folder, nid, 0.0, traceless=True)
    except StartError:
        return True
    if lock >= 0:
        os.close(lock)
    return False


def idle_nids(folder: str, files: list[str]) -> list[str]:
    """The ids of the nodes that have a log among a folder's `files`, and are not running."""
    return [nid for nid in nids(files) if not is_in_use(folder, nid)]


class HeldLock:
    """Keeps a running node's lock in force, even if another program deletes the lock file."""

    def __init__(self, folder: str, nid: str, fd: int) -> None:
        self._folder = folder
        self._nid = nid
        self._fd = fd
        try:
            # Held open, so that a new folder cannot get the same inode.
            self._folder_fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        except OSError as error:
            raise StartError(f"cannot open the folder {folder}: {error.strerror}") from None

    @property
    def is_in_place(self) -> bool:
        """Whether the lock file in the folder is the one that is held. Raises OSError."""
        return leads_to(NodeFile.LOCK.path(self._folder, self._nid), self._fd)

    def renew(self) -> None:
        """Lock a new file if the old one is gone.

        Raises StartError if the folder is gone too, or another process has taken it.
        """
        if self.is_in_place:
            return
        if not leads_to(self._folder, self._folder_fd):
            raise StartError(
                f"the folder {self._folder} was removed, moved or replaced while the node ran. If "
                "it was moved, start the node with --dir at its new place. Otherwise start it with "
                "-e in an empty folder, or restore a backup if no other node has the data"
            )
        advice = "the lock file was removed while this node ran"
        self._fd = lock_folder(self._folder, self._nid, 0.0, advice=advice)


def leads_to(path: str, fd: int) -> bool:
    """Whether `path` names the file that is open as `fd`. Raises OSError."""
    try:
        return os.path.samestat(os.stat(path), os.fstat(fd))
    except FileNotFoundError, NotADirectoryError:
        return False


def _exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except (OSError, OverflowError) as error:
        return isinstance(error, PermissionError)
    return True
