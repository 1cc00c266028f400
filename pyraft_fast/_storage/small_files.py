"""Small files with a checksum and one value, replaced atomically.

An unreadable or damaged file counts as missing, so use them only for data that a node can do
without.
"""

from typing import Any, Final

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._native._entry import crc32c
from pyraft_fast._storage.disk import OS_DISK, Disk, opened, read_file, replace_file, write_all
from pyraft_fast.errors import RaftException

CHECK_BYTES: Final = 4
SMALL_BYTES_MAX: Final = 1 << 20


def write_small(path: str, value: Any, disk: Disk = OS_DISK) -> bool:
    """Replace the file's value. Returns False on a disk error."""
    try:
        replace_file(disk, path, [_encoded(value)])
    except OSError:
        return False
    return True


def overwrite_small(path: str, value: Any, disk: Disk = OS_DISK) -> bool:
    """A cheaper `write_small`, for a value of the same length that fits in a sector."""
    try:
        with opened(disk, path, writable=True) as fd:
            write_all(disk, fd, _encoded(value), 0)
            disk.fdatasync(fd)
    except OSError:
        return False
    return True


def _encoded(value: Any) -> bytes:
    data = packb([value])
    return crc32c(data).to_bytes(CHECK_BYTES, "little") + data


def read_small(path: str, disk: Disk = OS_DISK) -> Any:
    """Return the file's value, or None if the file is missing or damaged."""
    try:
        data = read_file(disk, path, SMALL_BYTES_MAX)
        check, data = data[:CHECK_BYTES], data[CHECK_BYTES:]
        if crc32c(data).to_bytes(CHECK_BYTES, "little") != check:
            return None
        (value,) = unpackb(data)
    except OSError, RaftException, TypeError, ValueError:
        return None
    return value
