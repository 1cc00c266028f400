"""The lock on a node's files."""

import errno
import fcntl
import os
from pathlib import Path

import pytest

from pyraft_fast._storage.lock import lock_folder
from pyraft_fast.errors import StartError


def test_a_dry_run_and_a_node_exclude_each_other_on_nfs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    flock, folder = fcntl.flock, str(tmp_path)

    def as_on_nfs(fd: int, how: int) -> None:
        if how & fcntl.LOCK_EX and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))
        flock(fd, how)

    monkeypatch.setattr(fcntl, "flock", as_on_nfs)
    for is_dry in (False, True):
        held = lock_folder(folder, "1", 0, traceless=is_dry)
        with pytest.raises(StartError, match="is in use"):
            lock_folder(folder, "1", 0, traceless=not is_dry)
        os.close(held)
