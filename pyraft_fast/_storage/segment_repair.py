"""Writes a log segment again after another program has deleted, moved or replaced its file.

The node keeps all segments open, so their bytes stay readable until it stops.
"""

import contextlib

from pyraft_fast._base.limits import MIB
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import Disk, failed, read_exactly, write_all
from pyraft_fast._storage.reader import OpenSegment
from pyraft_fast.errors import DamagedFile


def is_in_place(disk: Disk, file: OpenSegment) -> bool:
    """Whether the segment's path leads to the open file, at its full length. Raises OSError."""
    try:
        return disk.stat(file.path) == (disk.stat(file.fd).inode, file.head.size_bytes)
    except FileNotFoundError:
        return False


def rewrite(disk: Disk, folder: str, file: OpenSegment) -> OpenSegment:
    """Copy an open segment to its path, durably, and return the copy. Raises StorageError.

    A file that has taken the name is kept under another one.
    """
    temporary = file.path + names.TEMPORARY
    fd = -1
    try:
        if disk.size(file.fd) != file.head.size_bytes:
            raise DamagedFile(f"another program has truncated or overwritten {file.path}")

        fd = disk.create(temporary)
        for offset in range(0, file.head.size_bytes, MIB):
            write_all(disk, fd, read_exactly(disk, file.fd, MIB, offset), offset)
        disk.fdatasync(fd)

        with contextlib.suppress(FileNotFoundError):
            disk.rename(file.path, file.path + names.KEPT)
        disk.rename(temporary, file.path)
        disk.fsync_dir(folder)
    except OSError as error:
        if fd >= 0:
            with contextlib.suppress(OSError):
                disk.close(fd)
                disk.unlink(temporary)
        raise failed("write back the missing file", file.path, error) from error
    return file._replace(fd=fd)
