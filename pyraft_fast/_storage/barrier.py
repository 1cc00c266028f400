"""Tells the files of a restore from the stubs that release 0.12 leaves under the same names.

Those stubs are RESTORE with the text below, and an empty snapshot as LOAD. A node with a log
deletes both. One that has lost its log must not found an empty cluster on them.
"""

from typing import Final

from pyraft_fast._storage.disk import OS_DISK, Disk, failing, read_file
from pyraft_fast._storage.names import NodeFile

TEXT: Final = "This file and the one that ends in .load keep releases before 0.12 from starting.\n"
_MARK_BYTES_MAX: Final = 4096


def restored_fingerprint(folder: str, nid: str, disk: Disk = OS_DISK) -> str:
    """The fingerprint that `restore` has left for this node, or "". Raises StorageError."""
    path = NodeFile.RESTORE.path(folder, nid)
    with failing("read", path):
        try:
            text = read_file(disk, path, _MARK_BYTES_MAX).decode(errors="replace")
        except FileNotFoundError:
            return ""
    return "" if text == TEXT else text
