"""A small interface to the file system.

All durability promises rest on `Disk`. The product uses `OsDisk`. Tests substitute a disk that
loses unsynced sectors, tears and shortens writes, fills up and corrupts data. `Disk` never retries,
buffers or repairs, so the rules for writing files safely live in the callers and are tested there.

Callers may assume only this:

  - `pwrite` may write less than requested. Nothing is durable until `fdatasync` returns.
  - Unsynced sectors (512 bytes) reach the disk in any order, each completely or not at all.
  - `create`, `rename` and `unlink` are durable only after `fsync_dir` on the folder. `rename`
    replaces its target atomically.
  - Once `fdatasync` or `fsync_dir` has failed, the content of the disk is unknown. Linux drops the
    dirty pages and reports success the next time, so a retry proves nothing.
"""

import contextlib
import errno
import mmap
import os
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, Protocol

from pyraft_fast._runtime.platform import allocate, open_uncached, sync_data, sync_file
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast.errors import NewerFile, StorageError

SECTOR_BYTES = 512
FULL: Final = (errno.ENOSPC, errno.EDQUOT)
ENDLESS_BYTES: Final = 1 << 62
# Page-aligned, as direct I/O requires.
ZERO_BYTES = memoryview(mmap.mmap(-1, 1 << 20, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ))


class Stat(NamedTuple):
    """Which file a path or a descriptor leads to, and its length."""

    inode: tuple[int, int]  # with the device
    size_bytes: int


class Disk(Protocol):
    """The file operations that storage needs. Every method may raise OSError."""

    def create(self, path: str) -> int:
        """Create an empty file for reading and writing. Raises FileExistsError if it exists."""

    def open(self, path: str, *, writable: bool = False) -> int:
        """Open an existing file."""

    def open_uncached(self, path: str) -> int:
        """Open an existing file for direct I/O: whole-block writes that bypass the page cache.

        Some file systems reject the open, others the first write.
        """

    def close(self, fd: int) -> None:
        """Close a descriptor. This does not make anything durable."""

    def size(self, fd: int) -> int:
        """Return the file's length in bytes."""

    def stat(self, file: int | str) -> Stat:
        """Identify the file behind a descriptor or a path."""

    def pread(self, fd: int, size: int, offset: int) -> bytes:
        """Read up to `size` bytes. A short read does not always mean the end of the file."""

    def pwrite(self, fd: int, data: bytes | bytearray | memoryview, offset: int, /) -> int:
        """Write at `offset`, extending the file if needed. Returns the number of bytes written."""

    def allocate(self, fd: int, size_bytes: int) -> None:
        """Extend an empty file with reserved blocks, which read as zeros until they are written.

        Some file systems reject that.
        """

    def fdatasync(self, fd: int) -> None:
        """Make the file's bytes and its length durable."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file that has the new name."""

    def unlink(self, path: str) -> None:
        """Remove the name; open descriptors stay usable."""

    def fsync_dir(self, folder: str) -> None:
        """Make every create, rename and unlink in `folder` durable."""

    def listdir(self, folder: str) -> list[str]:
        """List the names in `folder`, in any order."""

    def free_bytes(self, folder: str) -> int:
        """Return the free bytes in `folder`, or ENDLESS_BYTES if that is unknown."""


class OsDisk:
    """The real file system, one system call per method. New files get `mode`."""

    def __init__(self, mode: int = 0o640) -> None:
        self._mode = mode

    def create(self, path: str) -> int:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, self._mode)

    def open(self, path: str, *, writable: bool = False) -> int:
        return os.open(path, (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC)

    def open_uncached(self, path: str) -> int:
        return open_uncached(path)

    def close(self, fd: int) -> None:
        os.close(fd)

    def size(self, fd: int) -> int:
        return os.fstat(fd).st_size

    def stat(self, file: int | str) -> Stat:
        found = os.stat(file)
        return Stat((found.st_dev, found.st_ino), found.st_size)

    def pread(self, fd: int, size: int, offset: int) -> bytes:
        return os.pread(fd, size, offset)

    # It runs for every entry with a handler's write, so we spare it a wrapper.
    pwrite = staticmethod(os.pwrite)

    def allocate(self, fd: int, size_bytes: int) -> None:
        allocate(fd, size_bytes)

    def fdatasync(self, fd: int) -> None:
        sync_data(fd)

    def rename(self, old: str, new: str) -> None:
        os.replace(old, new)

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def fsync_dir(self, folder: str) -> None:
        fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            sync_file(fd)
        finally:
            os.close(fd)

    def listdir(self, folder: str) -> list[str]:
        return os.listdir(folder)

    def free_bytes(self, folder: str) -> int:
        found = os.statvfs(folder)
        return found.f_bavail * found.f_frsize if found.f_blocks else ENDLESS_BYTES


OS_DISK: Disk = OsDisk()


def failed(doing: str, path: str, error: OSError) -> StorageError:
    """Wrap an OSError in a StorageError that names the action and the file, and keeps the errno."""
    reason = error.strerror or str(error)
    return StorageError(f"cannot {doing} {path}: {reason}", errno=error.errno)


@contextlib.contextmanager
def failing(doing: str, path: str) -> Iterator[None]:
    """Turn the block's OSError into the StorageError of `failed`."""
    try:
        yield
    except OSError as error:
        raise failed(doing, path, error) from error


def too_new(path: str, reason: NewerFile) -> NewerFile:
    """Build the error for a file written by a newer version.

    The file is intact, so the operator must not move it away: that would lose its data.
    """
    return NewerFile(
        f"{path} was written by a newer version of this program: {reason}. Start the node with "
        "that version; leave its files as they are"
    )


def write_all(disk: Disk, fd: int, data: bytes | bytearray | memoryview, offset: int) -> None:
    """Write all of `data`, continuing after short writes. Raises OSError."""
    done = disk.pwrite(fd, data, offset)
    if done == len(data):
        return
    rest = memoryview(data)
    while done < len(rest):
        taken = disk.pwrite(fd, rest[done:], offset + done)
        if taken <= 0:
            raise OSError(f"cannot write more bytes at offset {offset + done}")
        done += taken


def replace_file(disk: Disk, path: str, pieces: Iterable[bytes]) -> None:
    """Give a file this content, durably and atomically. Raises OSError."""
    with replacing_file(disk, path, pieces):
        pass


@contextlib.contextmanager
def replacing_file(disk: Disk, path: str, pieces: Iterable[bytes]) -> Iterator[str]:
    """Like `replace_file`, but first yields the temporary file, so that the block can reject it."""
    temporary = path + TEMPORARY
    with contextlib.suppress(FileNotFoundError):
        disk.unlink(temporary)
    fd, offset = disk.create(temporary), 0
    try:
        try:
            for piece in pieces:
                write_all(disk, fd, piece, offset)
                offset += len(piece)
            disk.fdatasync(fd)
        finally:
            disk.close(fd)
        yield temporary
        disk.rename(temporary, path)
    except BaseException:
        with contextlib.suppress(OSError):
            disk.unlink(temporary)
        raise
    disk.fsync_dir(os.path.dirname(path) or ".")


def move_files(disk: Disk, source_folder: str, target_folder: str) -> None:
    """Move all files of a folder into another, durably. Raises OSError."""
    for name in disk.listdir(source_folder):
        disk.rename(os.path.join(source_folder, name), os.path.join(target_folder, name))
    disk.fsync_dir(target_folder)
    disk.fsync_dir(source_folder)


def write_zeros(disk: Disk, fd: int, offset: int, end: int) -> None:
    """Write zeros from `offset` to `end` with real writes. Raises OSError.

    Reserving blocks (fallocate) is not enough: the first write to a reserved block still has to
    be recorded by the file system, which doubles the cost of every later fdatasync.
    """
    while offset < end:
        step = min(len(ZERO_BYTES), end - offset)
        write_all(disk, fd, ZERO_BYTES[:step], offset)
        offset += step


def read_exactly(disk: Disk, fd: int, size: int, offset: int) -> bytes:
    """Read `size` bytes, or fewer at the end of the file. Raises OSError."""
    data = disk.pread(fd, size, offset)
    if len(data) == size:
        return data
    parts = [data]
    got = len(data)
    while got < size and parts[-1]:
        parts.append(disk.pread(fd, size - got, offset + got))
        got += len(parts[-1])
    return b"".join(parts)


@contextlib.contextmanager
def opened(disk: Disk, path: str, *, writable: bool = False) -> Iterator[int]:
    """Keep an existing file open. Raises OSError."""
    fd = disk.open(path, writable=writable)
    try:
        yield fd
    finally:
        disk.close(fd)


def read_file(disk: Disk, path: str, bytes_max: int = ENDLESS_BYTES) -> bytes:
    """Read a file, or its first `bytes_max`. Raises OSError."""
    with opened(disk, path) as fd:
        return read_exactly(disk, fd, min(disk.size(fd), bytes_max), 0)


def list_folder(disk: Disk, folder: str) -> list[str]:
    """The names in a folder. Raises StorageError."""
    with failing("list", folder):
        return disk.listdir(folder)
