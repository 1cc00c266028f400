"""Keeps release 0.11 and earlier out of a folder whose log they cannot see.

They look only for `*.log`. Among `*.wal` files they would start as a new node, perhaps under a new
id. But they do know the two files of a restore: they take their id from LOAD's name, and read that
file if RESTORE is there. So a node with `*.wal` files leaves both in its folder. LOAD is an empty
snapshot in a format that they lack, which makes them stop and ask for a newer release.

A node with a log ignores these files. One that has lost its log tells them from a real restore by
the text in RESTORE.
"""

import contextlib
from typing import Final

from pyraft_fast._storage import names, snapshot
from pyraft_fast._storage.disk import OS_DISK, Disk, failing, read_file, replace_file
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.errors import StorageError

TEXT: Final = "This file and the one that ends in .load keep releases before 0.12 from starting.\n"
_HEAD: Final = snapshot.Meta(0, 0, 0, 0, b"", {}, 0, level=12)
_MARK_BYTES_MAX: Final = 4096


def put_up(disk: Disk, folder: str, nid: str) -> None:
    """Durably write the two files, in place of any backup. Raises StorageError."""
    mark, load = (file.path(folder, nid) for file in (NodeFile.RESTORE, NodeFile.LOAD))
    with failing("write", mark):
        if _read_mark(disk, mark) != TEXT:  # first, so that LOAD never passes for a backup
            replace_file(disk, mark, [TEXT.encode()])
    if not _is_stub(disk, load):
        with contextlib.suppress(OSError):  # left by a crash
            disk.unlink(load + names.TEMPORARY)
        snapshot.write_snapshot(load, _HEAD, [], disk)


def restored_fingerprint(folder: str, nid: str, disk: Disk = OS_DISK) -> str:
    """The fingerprint that `restore` has left for this node, or "". Raises StorageError."""
    path = NodeFile.RESTORE.path(folder, nid)
    with failing("read", path):
        text = _read_mark(disk, path)
    return "" if text == TEXT else text


def _read_mark(disk: Disk, path: str) -> str:
    try:
        return read_file(disk, path, _MARK_BYTES_MAX).decode(errors="replace")
    except FileNotFoundError:
        return ""


def _is_stub(disk: Disk, path: str) -> bool:
    try:
        return snapshot.read_meta(path, disk) == _HEAD
    except StorageError:
        return False
