"""The lock that a process must hold to write a node's files.

It is an flock, so the kernel releases it when its last holder exits. The pid in the file is used
only in error messages.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import time
from typing import Final

from pyraft_fast.errors import StartError
from pyraft_fast.storage.names import lock_name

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

    With `traceless`, the folder is left unchanged, and -1 is returned if it has no lock file.
    Raises StartError with the folder, the holder's pid if known, and `advice`.
    """
    path = os.path.join(folder, lock_name(nid))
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
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            break
        except OSError as error:
            if error.errno not in (errno.EWOULDBLOCK, errno.EACCES):
                os.close(fd)
                raise StartError(f"cannot lock {path}: {error.strerror}") from None
            if time.monotonic() >= deadline:
                holder = os.pread(fd, 32, 0).decode("ascii", "replace").strip()
                os.close(fd)
                who = f"process {holder}" if holder.isdigit() else "another process"
                raise StartError(
                    f"folder {folder} is in use by node {nid} in {who}; {advice}"
                ) from None
        time.sleep(LOCK_POLL_SECONDS)
    if not traceless:
        with contextlib.suppress(OSError):  # the pid is only informational
            os.ftruncate(fd, 0)
            os.pwrite(fd, f"{os.getpid()}\n".encode("ascii"), 0)
    return fd
