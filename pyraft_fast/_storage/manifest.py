"""Shows at a start that log files were removed while the node was stopped.

A log cannot show that by itself. Without its newest segment it looks like a shorter log, and
without any it looks like a new node's folder. So the manifest, a small file, names the log and its
newest segment. It may lag behind, or be missing as in the folders of older releases, but it is
never ahead of the log.
"""

from __future__ import annotations

from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk, failing, list_folder
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.segments import find_segments
from pyraft_fast._storage.small_files import read_small, write_small
from pyraft_fast._storage.write_groups import Head
from pyraft_fast.errors import DamagedFile


def write_manifest(folder: str, newest: Head, disk: Disk = OS_DISK) -> bool:
    """Record the newest segment. Returns False on a disk error."""
    try:
        disk.fsync_dir(folder)  # the segment's name must be durable first
    except OSError:
        return False
    cluster, nid, incarnation = newest.identity
    path = NodeFile.MANIFEST.path(folder, nid)
    return write_small(path, [cluster, incarnation, newest.sequence], disk)


def check_log_end(folder: str, nid: str, disk: Disk = OS_DISK) -> None:
    """Raise DamagedFile if the newest segments of a log are missing. Raises StorageError."""
    segments = find_segments(disk, folder, nid)
    if segments and has_lost_end(folder, segments[-1].head, disk):
        raise DamagedFile(
            f"the log files after {segments[-1].path} are missing, and the node may have "
            "acknowledged writes in them. Put them back if you can. Otherwise, if the other nodes "
            "still serve, move this node's files away and start it with -e. Run "
            "`pyraft-fast recover` if no other node has the data"
        )


def has_lost_end(folder: str, last: Head, disk: Disk = OS_DISK) -> bool:
    """Whether the manifest names a newer segment than `last`."""
    identity = last.identity
    match read_small(NodeFile.MANIFEST.path(folder, identity.nid), disk):
        case [identity.cluster, identity.incarnation, int(newest)]:
            return newest > last.sequence
    return False


def remains(folder: str, nid: str, disk: Disk = OS_DISK) -> list[str]:
    """The names of the files which show that this node has had a log. Raises StorageError."""
    found = names.renamed(list_folder(disk, folder), nid)
    for note in names.NOTES:
        match read_small(note.path(folder, nid), disk):
            case [int(cluster), *_] if cluster:  # 0 while a new node waits for the others
                found.append(note.name_for(nid))
    return sorted(found)


def forget_log(folder: str, nid: str, disk: Disk = OS_DISK) -> None:
    """Set aside the remains of a lost log, because the user asked for a new cluster here."""
    for name in remains(folder, nid, disk):
        path = names.joined(folder, name)
        with failing("rename", path):
            disk.rename(path, path + names.KEPT)
